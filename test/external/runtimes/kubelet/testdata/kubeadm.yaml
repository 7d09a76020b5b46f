apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {taints: [], imagePullPolicy: Never, criSocket: "unix:///run/containerd/containerd.sock"}
skipPhases: [preflight, addon]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
clusterDNS: [ADDRESS]
# The host lacks CAP_SYS_RESOURCE.
featureGates: {KubeletInUserNamespace: true}
oomScoreAdj: 0
maxOpenFiles: 20000
# The swap space and the disk belong to the machine.
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "0%", imagefs.available: "0%"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: VERSION
imageRepository: localhost/kubernetes
encryptionAlgorithm: ECDSA-P256
controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
# The test appends the settings for etcd.
