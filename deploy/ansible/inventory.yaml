# An example inventory for playbook.yaml; see docs/ansible.md. Copy it to the directory that has your files.
conclave:
  hosts:
    m1:
    m2:
    m3:
  vars:
    conclave_package: "{{ inventory_dir }}/conclave_VERSION_amd64.deb"
    # Read only while no host has a cluster secret.
    conclave_secret_file: "{{ inventory_dir }}/cluster.secret"
    # Printed by `conclave snapshot keygen`.
    conclave_backup_public_key: age1...
    # Optional. Omit it if the destination needs no access keys.
    conclave_backup_credentials_file: "{{ inventory_dir }}/s3.ini"
    # Optional: users and roles, for `conclave apply`.
    #conclave_users_file: "{{ inventory_dir }}/users.yaml"

    # The lines of conclave.yaml. The playbook adds the backup's public key, and the paths of the data and the files above.
    conclave_settings:
      discovery-srv: example.com
      cluster-size: 3
      autopilot: true
      audit-log: /var/log/conclave/audit.log
      audit-rotation-config-json: '{"maxsize": 100, "maxbackups": 10, "maxage": 90}'
      backup-to: s3://backups/prod
      backup-continuous: true
