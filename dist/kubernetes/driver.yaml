# SPDX-License-Identifier: MIT
apiVersion: v1
kind: Namespace
metadata:
  name: claudefs
  labels:
    pod-security.kubernetes.io/enforce: privileged  # for the node plugin
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.claudefs.io
spec:
  attachRequired: false
  podInfoOnMount: false
  # kubelet must never walk a volume to change its group. The plugin gives fsGroup the top directory.
  fsGroupPolicy: None
  volumeLifecycleModes: [Persistent]
