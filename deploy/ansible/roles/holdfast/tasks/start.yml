- name: Start the member
  ansible.builtin.include_tasks: activate.yml
  when: not hf_machine.running

# systemd keeps restarting a failed member, which may have come up with only some of the new files.
- name: Note that it has come up by itself
  ansible.builtin.set_fact:
    hf_machine: "{{ hf_machine | combine({'running': true, 'pending': true}) }}"
  when: hf_started.stdout | default('') == 'active'

- name: Find out whether the member needs a restart
  ansible.builtin.set_fact:
    hf_outdated: >-
      {{ hf_machine.running and (hf_machine.pending
         or not hf_machine.program.endswith('/' ~ hf_release | basename ~ '/bin/holdfastd')
         or (hf_machine.settings | b64decode).splitlines() | reject('match', hf_unread) | list
            != hf_wanted.splitlines() | reject('match', hf_unread) | list) }}
  vars:
    hf_wanted: "{{ lookup('file', hf_member_dir ~ '/holdfastd.toml', rstrip=false) }}"
    hf_unread: '\s*(#|$|initial-cluster)'

- name: Ask whether it is ready
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} ready {{ inventory_hostname | quote }}"
    stdin: "{{ hostvars.localhost.hf_plan | combine({'wait_seconds': 0}) | to_json }}"
  delegate_to: localhost
  vars: {ansible_become: false}
  register: hf_readiness
  changed_when: false
  failed_when: false
  when: hf_outdated
