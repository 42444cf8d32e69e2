# A patch that makes kubeadm's etcd pod run Holdfast, with the same flags, certificates and probes.
# Name this directory as `patches.directory` in kubeadm's configuration (docs/run/kubernetes.md).
- op: replace
  path: /spec/containers/0/image
  value: holdfast  # Set this to your image, built from deploy/Containerfile.
- op: replace
  path: /spec/containers/0/command/0
  value: holdfastd
# kubeadm's keys and data directory belong to root.
- op: add
  path: /spec/containers/0/securityContext
  value: {runAsUser: 0, runAsGroup: 0}
