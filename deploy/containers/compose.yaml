# A cluster of three members on one machine, with automatic mutual TLS:
#   docker compose up --wait
# A new cluster has one user, root. Issue its certificate (client certificate, key and CA in one file):
#   umask 077
#   docker compose exec -T m1 conclave cert issue root --out - >client.pem
#   conclave --endpoints https://localhost:2379 --cacert client.pem --cert client.pem --key client.pem put greeting hello
name: conclave

x-image: &image
  image: ${CONCLAVE_IMAGE:-localhost/conclave:0.9.0}

x-member: &member
  <<: *image
  restart: unless-stopped
  healthcheck: # needs a quorum, but no certificate; Compose does not restart unhealthy containers
    test: [CMD, conclave, check, probe, "http://127.0.0.1:2381/readyz"]
    interval: 10s
    retries: 12
  depends_on:
    secret: {condition: service_completed_successfully}
  environment:
    CONCLAVE_INITIAL_CLUSTER: m1=https://m1:2380,m2=https://m2:2380,m3=https://m3:2380
    CONCLAVE_INITIAL_CLUSTER_STATE: auto
    CONCLAVE_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
    CONCLAVE_LISTEN_METRICS_URLS: http://127.0.0.1:2381
    CONCLAVE_CLUSTER_SECRET_FILE: /etc/conclave/cluster.secret
    CONCLAVE_DATA_DIR: /var/lib/conclave

services:
  # Generates the cluster secret at the first start. The volume gets its owner from the image.
  secret:
    <<: *image
    command: [cluster-secret, new, --if-missing, --out=/var/lib/conclave/cluster.secret]
    volumes: ["secret:/var/lib/conclave"]
  m1:
    <<: *member
    command: [--name=m1, "--initial-advertise-peer-urls=https://m1:2380", "--advertise-client-urls=https://m1:2379"]
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["secret:/etc/conclave:ro", "m1:/var/lib/conclave"]
  m2:
    <<: *member
    command: [--name=m2, "--initial-advertise-peer-urls=https://m2:2380", "--advertise-client-urls=https://m2:2379"]
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["secret:/etc/conclave:ro", "m2:/var/lib/conclave"]
  m3:
    <<: *member
    command: [--name=m3, "--initial-advertise-peer-urls=https://m3:2380", "--advertise-client-urls=https://m3:2379"]
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["secret:/etc/conclave:ro", "m3:/var/lib/conclave"]

volumes: {secret: {}, m1: {}, m2: {}, m3: {}}
