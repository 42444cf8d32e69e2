- name: Run holdfastctl doctor
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} doctor"
    stdin: "{{ hf_plan_json | string }}"
  vars: {ansible_become: false}
  register: hf_doctor
  changed_when: false

- name: Show its report
  ansible.builtin.debug: {var: hf_doctor.stdout_lines}
