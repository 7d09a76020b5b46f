scope: demo
name: pg1
restapi: {listen: "127.0.0.1:8008", connect_address: "127.0.0.1:8008"}
etcd3:
  hosts: m1.example.com:2379,m2.example.com:2379,m3.example.com:2379
  protocol: https
  cacert: /etc/myapp/certs/ca.pem
  cert: /etc/myapp/certs/web.pem
  key: /etc/myapp/certs/web-key.pem
bootstrap:
  dcs: {loop_wait: 1}
  initdb: [{auth: trust}, no-sync]
postgresql:
  listen: 127.0.0.1:5432
  connect_address: 127.0.0.1:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /etc/myapp/data
  pgpass: /etc/myapp/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  parameters: {unix_socket_directories: "", fsync: "off", shared_buffers: 16MB, dynamic_shared_memory_type: mmap}
