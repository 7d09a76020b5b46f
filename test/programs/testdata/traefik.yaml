global: {checkNewVersion: false, sendAnonymousUsage: false}
api: {insecure: true}
entryPoints:
  traefik: {address: "127.0.0.1:8080"}
providers:
  providersThrottleDuration: 100ms
  etcd:
    endpoints: ["m1.example.com:2379", "m2.example.com:2379", "m3.example.com:2379"]
    tls: {ca: certs/ca.pem, cert: certs/traefik.pem, key: certs/traefik-key.pem}
