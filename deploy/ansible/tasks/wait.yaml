# Waits until the next host may restart.

# On a host that autopilot adds, the service is ready only once the host has its vote.
- name: Wait until the service is ready
  ansible.builtin.command: systemctl status conclave
  register: conclave_ready
  until: conclave_ready.rc == 0
  retries: "{{ conclave_wait_seconds | default(300) | int // 2 }}"
  delay: 2
  changed_when: false
  check_mode: false

# A standby without data cannot reach the cluster as root.
- name: Check whether the host is a member
  ansible.builtin.stat:
    path: /var/lib/conclave/member
  register: conclave_data

- name: Add a member to the group conclave_members
  ansible.builtin.group_by:
    key: conclave_members
  when: conclave_data.stat.exists
  changed_when: false

- name: Wait until all voters serve and have caught up
  ansible.builtin.command: conclave status --wait {{ conclave_wait_seconds | default(300) }}s
  when: conclave_data.stat.exists
  changed_when: false
  check_mode: false
