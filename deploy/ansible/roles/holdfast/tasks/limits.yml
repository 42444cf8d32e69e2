- name: Set the limits of the prefixes
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} limits"
    stdin: "{{ hf_plan_json | string }}"
  when: hf_plan.limits | length > 0
  vars: {ansible_become: false}
  register: hf_limited
  changed_when: hf_limited.stdout != ''
