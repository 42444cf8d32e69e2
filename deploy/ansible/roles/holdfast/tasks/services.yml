- name: Make the services' users, roles and certificates match the inventory
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} services"
    stdin: "{{ hf_plan_json | string }}"
  vars: {ansible_become: false}
  register: hf_services
  changed_when: hf_services.stdout != ''
