apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: kubeconfig}
mode: nftables
# Kubernetes 1.29 and 1.30 need this.
featureGates: {NFTablesProxyMode: true}
clusterCIDR: 10.244.0.0/16
# The size of the table has no namespace.
conntrack: {maxPerCore: 0}
oomScoreAdj: 0
