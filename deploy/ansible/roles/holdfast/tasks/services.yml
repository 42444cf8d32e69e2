- name: Add each service's user, role and certificate
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} service {{ item | quote }}"
    stdin: "{{ hf_plan_json | string }}"
  loop: "{{ hf_plan.services | list }}"
  vars: {ansible_become: false}
  register: hf_added
  changed_when: hf_added.stdout != ''
