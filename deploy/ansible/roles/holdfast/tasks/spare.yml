- name: Check that the others have a quorum without this member
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} spare {{ inventory_hostname | quote }}"
    stdin: "{{ hf_plan_json | string }}"
  delegate_to: localhost
  vars: {ansible_become: false}
  changed_when: false
