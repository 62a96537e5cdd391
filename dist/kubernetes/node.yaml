# SPDX-License-Identifier: MIT
# Mounts are units of the node's systemd. So these pods can be restarted and upgraded at any time.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: claudefs-node
  namespace: claudefs
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: claudefs-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: claudefs-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - operator: Exists
      hostPID: true  # the plugin enters the namespaces of process 1
      hostNetwork: true  # it reaches the servers as its mounts do
      securityContext:
        runAsUser: 0
      containers:
        - name: plugin
          image: claudefs-csi
          args:
            - node
            - --endpoint=unix:///csi/csi.sock
            - --cluster=$(CLUSTER)
            - --key=/secret/key
            - --name=$(NODE)
          env:
            - name: CLUSTER
              valueFrom:
                configMapKeyRef: {name: claudefs, key: cluster}
            - name: NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          securityContext:
            privileged: true
            readOnlyRootFilesystem: true
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: key, mountPath: /secret, readOnly: true}
        - name: registrar
          image: csi-node-driver-registrar
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path=/var/lib/kubelet/plugins/csi.claudefs.io/csi.sock
          securityContext:
            privileged: true  # with SELinux, only such a container can open the plugin's socket
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        - name: socket
          hostPath: {path: /var/lib/kubelet/plugins/csi.claudefs.io, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
        - name: key
          secret: {secretName: claudefs-node, defaultMode: 256}  # 0400
