# A run that leaves out every member must be able to add a machine while the cluster is down. Any
# other run has just waited for its members.
- name: Find out whether the cluster is down
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} outage"
    stdin: "{{ hf_plan_json | string }}"
  vars: {ansible_become: false}
  register: hf_probed
  changed_when: false
  when: >-
    groups.holdfast_members | map('extract', hostvars) | selectattr('hf_release', 'defined')
    | list | length == 0

- name: Leave out the steps that need the cluster
  ansible.builtin.set_fact:
    hf_plan: >-
      {{ hf_plan | combine({'outage': true, 'warnings': hf_plan.warnings + [hf_probed.stdout]}) }}
  when: hf_probed.stdout | default('') != ''
