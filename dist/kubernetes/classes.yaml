# SPDX-License-Identifier: MIT
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: claudefs
provisioner: csi.claudefs.io
allowVolumeExpansion: true
reclaimPolicy: Delete
volumeBindingMode: Immediate
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: claudefs
driver: csi.claudefs.io
deletionPolicy: Delete
