# One service, scaled to three. The replicas find each other by the service's name, with automatic mutual TLS.
# Only the first start needs the empty variable; without it, empty replicas restore the backup:
#   RESTORE_FROM= docker compose up --wait
# A new cluster has one user, root. Issue its certificate (client certificate, key and CA in one file):
#   umask 077
#   docker compose exec -T conclave conclave cert issue root --out - >client.pem
#   conclave --endpoints "https://$(docker compose port conclave 2379)" --cacert client.pem --cert client.pem --key client.pem put greeting hello
# Read docs/autoscaling.md before you change `replicas` or run `docker compose down`.
name: conclave-autopilot

x-image: &image
  image: ${CONCLAVE_IMAGE:-localhost/conclave:0.9.0}

services:
  conclave:
    <<: *image
    deploy: {replicas: 3}
    command:
      - --discovery-dns=conclave
      - --cluster-size=3
      - --autopilot
      - --listen-client-urls=https://0.0.0.0:2379
      - --listen-metrics-urls=http://127.0.0.1:2381
      - --backup-to=file:///var/backups/conclave?shared=true
      - --backup-continuous
      - --backup-max-loss=1s
      - --restore-from=${RESTORE_FROM-file:///var/backups/conclave}
    environment:
      CONCLAVE_CLUSTER_SECRET_FILE: /etc/conclave/cluster.secret
      CONCLAVE_DATA_DIR: /var/lib/conclave
    volumes:
      - /var/lib/conclave # anonymous, because the replicas would share a named volume
      - secret:/etc/conclave:ro # read-only, so that they do not share a host key
      - backups:/var/backups/conclave
    ports: ["127.0.0.1::2379"] # a free port for each replica
    restart: unless-stopped
    healthcheck: # needs a quorum, but no certificate; Compose does not restart unhealthy containers
      test: [CMD, conclave, check, probe, "http://127.0.0.1:2381/readyz?exclude=non_learner"]
      interval: 10s
      retries: 12
    depends_on:
      secret: {condition: service_completed_successfully}
      backups: {condition: service_completed_successfully}

  # These run once before each start. A new volume at /var/lib/conclave gets its owner from the image.
  secret:
    <<: *image
    command: [cluster-secret, new, --if-missing, --out=/var/lib/conclave/cluster.secret]
    volumes: ["secret:/var/lib/conclave"]
  backups:
    <<: *image
    command: [version]
    volumes: ["backups:/var/lib/conclave"]

volumes: {secret: {}, backups: {}}
