# kubeadm's external etcd, on three hosts that run conclave with a cluster secret.
# To replace the etcd that kubeadm runs in static pods, see docs/replace-etcd.md.
#
# On one of them, issue the API server's certificate:
#   conclave cert issue --profile client --cn root --lifetime 8760h --cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave --out apiserver
# and copy the files to each control plane host:
#   apiserver/ca.pem        /etc/kubernetes/pki/etcd/ca.crt
#   apiserver/root.pem      /etc/kubernetes/pki/apiserver-etcd-client.crt
#   apiserver/root-key.pem  /etc/kubernetes/pki/apiserver-etcd-client.key
# Then: kubeadm init --config kubeadm.yaml --upload-certs
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
controlPlaneEndpoint: kubernetes.example.com:6443
etcd:
  external:
    endpoints:
      - https://m1.example.com:2379
      - https://m2.example.com:2379
      - https://m3.example.com:2379
    caFile: /etc/kubernetes/pki/etcd/ca.crt
    certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt
    keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key
