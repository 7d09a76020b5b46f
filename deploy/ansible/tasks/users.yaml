# Applies the users file as root, through the member on this host. Without --prune, the users and roles that it omits stay.

# As an argument of a task, its password hashes would appear in logs.
- name: Copy the users file
  ansible.builtin.copy:
    src: "{{ conclave_users_file }}"
    dest: /etc/conclave/users.yaml
    mode: "0600"
  diff: false

- name: Plan the changes of users and roles
  ansible.builtin.command: conclave apply --file /etc/conclave/users.yaml --dry-run --write-out json
  register: conclave_plan
  changed_when: false

- name: Apply the plan
  when: not ansible_check_mode and steps | length > 0
  vars:
    steps: "{{ (conclave_plan.stdout | from_json).steps | default([]) }}"
    risky: "{{ steps | select('match', '(enable|disable) authentication|delete user') | list }}"
  block:
    # Without a terminal, `conclave apply` would not ask.
    - name: Check that the users file locks nobody out, and leaves authentication as it is
      ansible.builtin.assert:
        that: risky | length == 0
        fail_msg: >-
          The users file was not applied, because it would: {{ risky | join('; ') }}.
          If you intend that, run `sudo conclave apply -f /etc/conclave/users.yaml` on {{ inventory_hostname }}.
        quiet: true

    - name: Apply the users file
      ansible.builtin.command: conclave apply --file /etc/conclave/users.yaml
      changed_when: true
