# cluster.py fills in the variables.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: "$address"}
nodeRegistration: {imagePullPolicy: Never, taints: [], ignorePreflightErrors: [SystemVerification]}
skipPhases: [addon]  # kube-proxy and CoreDNS run as processes
timeouts: {controlPlaneComponentHealthCheck: 8m, kubernetesAPICall: 4m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $version
imageRepository: localhost
encryptionAlgorithm: ECDSA-P256
networking: {serviceSubnet: "$services"}
etcd: {local: $store}
controllerManager:
  extraArgs:
    - {name: leader-elect, value: "false"}
    - {name: node-monitor-grace-period, value: 90s}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true, KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 30s}
cgroupDriver: cgroupfs
oomScoreAdj: 0
failSwapOn: false
resolvConf: /etc/resolv.conf
clusterDNS: ["$dns"]
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
