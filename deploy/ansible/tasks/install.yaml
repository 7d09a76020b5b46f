# Installs the package and the files on a host, and makes its service run with them.

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ conclave_package }}"
    dest: /var/cache/conclave.deb
    mode: "0644"
  diff: false

- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/conclave.deb

- name: Give the cluster secret to a host that has none
  ansible.builtin.copy:
    content: >-
      {{ conclave_member_secret.results[0].content | b64decode if conclave_member_secret.results
         else lookup('ansible.builtin.file', conclave_secret_file, rstrip=false) }}
    dest: /etc/conclave/cluster.secret
    force: false
    owner: conclave
    mode: "0600"
  when: inventory_hostname in conclave_secrets.results | rejectattr('stat.exists') | map(attribute='item')
  no_log: true
  diff: false

# Members read this file again when it changes, so it needs no restart.
- name: Copy the backup's credentials
  ansible.builtin.copy:
    src: "{{ conclave_backup_credentials_file }}"
    dest: /etc/conclave/s3.ini
    owner: conclave
    mode: "0600"
  when: conclave_backup_credentials_file is defined
  diff: false

# Some settings are secret, such as a discovery URL.
- name: Write the settings
  ansible.builtin.copy:
    content: "{{ conclave_settings | combine(fixed, credentials) | to_nice_yaml }}"
    dest: /etc/conclave/conclave.yaml
    group: conclave
    mode: "0640"
  vars:
    fixed:
      data-dir: /var/lib/conclave
      cluster-secret-file: /etc/conclave/cluster.secret
      backup-encrypt-to: "{{ conclave_backup_public_key }}"
    credentials: "{{ {'backup-credentials-file': '/etc/conclave/s3.ini'} if conclave_backup_credentials_file is defined else {} }}"
  diff: false

# Unlike a handler, this still finds a pending restart after an interrupted run.
- name: Find the files that have changed since the service started
  ansible.builtin.shell: |
    set -e
    started=$(systemctl show conclave --property ExecMainStartTimestamp --value --timestamp us+utc)
    [ -z "$started" ] || find /usr/bin/conclave /etc/conclave/conclave.yaml -newerct "$started"
  register: conclave_outdated
  changed_when: false
  check_mode: false

# A restart would either block without a time limit, or return while the old process still looks ready.
- name: Stop an outdated service
  ansible.builtin.systemd:
    name: conclave
    state: stopped
  when: conclave_outdated.stdout != ''

- name: Start the service
  ansible.builtin.systemd:
    name: conclave
    state: started
    enabled: true
    no_block: true
