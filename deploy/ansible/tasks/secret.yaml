# Chooses the secret for hosts that have none. The hosts' own comes first, because the operator's file is stale after a rotation.

# Delegation also reaches the hosts that --limit excludes.
- name: Look for the cluster secret on all hosts
  ansible.builtin.stat:
    path: /etc/conclave/cluster.secret
  delegate_to: "{{ item }}"
  loop: "{{ groups.conclave }}"
  register: conclave_secrets

- name: Choose the secret for new hosts
  when: holders | length < groups.conclave | length
  vars:
    holders: "{{ conclave_secrets.results | selectattr('stat.exists') | list }}"
  block:
    - name: Check that the hosts have the same secret
      ansible.builtin.assert:
        that: holders | map(attribute='stat.checksum') | unique | list | length <= 1
        fail_msg: >-
          {{ holders | map(attribute='item') | join(', ') }} do not all have the same /etc/conclave/cluster.secret.
          Run `conclave doctor` on them to find the stale files, and replace those with the current secret.
        quiet: true

    - name: Check that the secret of a new cluster exists
      ansible.builtin.assert:
        that: conclave_secret_file | default('') is file
        fail_msg: >-
          No host has a cluster secret, and conclave_secret_file is not a file.
          Only for a new cluster, generate it with `conclave cluster-secret new`.
        quiet: true
      when: holders | length == 0

    - name: Read a member's secret
      ansible.builtin.slurp:
        src: /etc/conclave/cluster.secret
      delegate_to: "{{ item }}"
      loop: "{{ holders[:1] | map(attribute='item') | list }}"
      register: conclave_member_secret
      no_log: true
