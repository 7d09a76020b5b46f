# Builds and updates the cluster of the production guide; see docs/ansible.md.
#   ansible-playbook -i inventory.yaml playbook.yaml

# A new cluster forms only once all its hosts run, so these hosts cannot take turns.
- name: Start the hosts that are not serving, all together
  hosts: conclave
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the backup's variables
      ansible.builtin.assert:
        that:
          - conclave_backup_public_key | default('') is match('age1\w+$')
          - "'backup-to' in conclave_settings"
        fail_msg: Set conclave_backup_public_key to the public key that `conclave snapshot keygen` prints, and backup-to in conclave_settings.
        quiet: true
      run_once: true

    - ansible.builtin.import_tasks: tasks/secret.yaml
      run_once: true

    - name: Check whether the host is serving
      ansible.builtin.command: systemctl is-active conclave
      register: conclave_service
      changed_when: false
      failed_when: false
      check_mode: false

    - ansible.builtin.import_tasks: tasks/install.yaml
      when: conclave_service.stdout != 'active'

    - ansible.builtin.import_tasks: tasks/wait.yaml

# A host gets the new files only in its turn, so a bad setting or package reaches only the first.
- name: Update the hosts in turn
  hosts: conclave
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - ansible.builtin.import_tasks: tasks/install.yaml
    - ansible.builtin.import_tasks: tasks/wait.yaml

- name: Apply the users file, and check the cluster
  hosts: conclave_members
  order: sorted # so that each run copies the file to the same host
  become: true
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  tasks:
    - ansible.builtin.import_tasks: tasks/users.yaml
      when: conclave_users_file is defined

    - name: Wait until the cluster is healthy, and has a backup
      ansible.builtin.command: conclave status --write-out json
      register: conclave_status
      until:
        - conclave_status.rc == 0
        - "'time' in (conclave_status.stdout | from_json).details | selectattr('name', 'eq', 'backup') | first"
      retries: "{{ conclave_wait_seconds | default(300) | int // 2 }}"
      delay: 2
      changed_when: false
      check_mode: false
