# SPDX-License-Identifier: MIT
# A volume, a pod that writes to it without being root, a snapshot, and a volume from the snapshot.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: notes
spec:
  storageClassName: claudefs
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: writer
spec:
  securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
  containers:
    - name: writer
      image: busybox
      command: [sh, -c, "while date >>/notes/dates; do sleep 1; done"]
      volumeMounts:
        - {name: notes, mountPath: /notes}
  volumes:
    - name: notes
      persistentVolumeClaim: {claimName: notes}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata:
  name: notes-monday
spec:
  volumeSnapshotClassName: claudefs
  source: {persistentVolumeClaimName: notes}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: notes-of-monday
spec:
  storageClassName: claudefs
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 1Gi}
  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: notes-monday}
