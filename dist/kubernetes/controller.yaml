# SPDX-License-Identifier: MIT
apiVersion: apps/v1
kind: Deployment
metadata:
  name: claudefs-controller
  namespace: claudefs
spec:
  # Only one controller may run. Mounts do not need it.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels: {app.kubernetes.io/name: claudefs-controller}
  template:
    metadata:
      labels: {app.kubernetes.io/name: claudefs-controller}
    spec:
      serviceAccountName: claudefs-controller
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      securityContext:
        runAsUser: 0  # only root sets quotas, and only root opens the socket
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: plugin
          image: claudefs-csi
          args:
            - controller
            - --endpoint=unix:///csi/csi.sock
            - --cluster=$(CLUSTER)
            - --key=/secret/key
          env:
            - name: CLUSTER
              valueFrom:
                configMapKeyRef: {name: claudefs, key: cluster}
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - &socket {name: socket, mountPath: /csi}
            - {name: key, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
        - name: provisioner
          image: csi-provisioner
          args: [--csi-address=/csi/csi.sock, --timeout=120s, --worker-threads=8]
          securityContext: *confined
          volumeMounts: [*socket]
        - name: resizer
          image: csi-resizer
          args: [--csi-address=/csi/csi.sock, --timeout=120s, --handle-volume-inuse-error=false]
          securityContext: *confined
          volumeMounts: [*socket]
        - name: snapshotter
          image: csi-snapshotter
          args: [--csi-address=/csi/csi.sock, --timeout=120s]
          securityContext: *confined
          volumeMounts: [*socket]
      volumes:
        - name: socket
          emptyDir: {}
        - name: key
          secret: {secretName: claudefs-controller, defaultMode: 256}  # 0400
        - name: tmp  # new keys pass through it
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
