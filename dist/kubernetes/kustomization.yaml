# SPDX-License-Identifier: MIT
# The CSI plugin. An overlay of yours names the images and the cluster: see docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - driver.yaml
  - rbac.yaml
  - controller.yaml
  - node.yaml
  - classes.yaml
