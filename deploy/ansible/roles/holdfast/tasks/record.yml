# Without this, members that have all lost their disks would start a new, empty cluster.
- name: Record the members in each one's settings
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} record"
    stdin: "{{ hf_plan_json | string }}"
  delegate_to: localhost
  run_once: true
  vars: {ansible_become: false}
  register: hf_recorded
  changed_when: hf_recorded.stdout != ''

- ansible.builtin.import_tasks: settings.yml

- name: Start the member at boot
  ansible.builtin.systemd: {name: holdfastd, enabled: true}
