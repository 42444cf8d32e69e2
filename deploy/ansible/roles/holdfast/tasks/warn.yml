- name: Show the warnings
  ansible.builtin.debug:
    msg: "{{ hf_plan.warnings | map('regex_replace', '^', 'WARNING: ') | list }}"
  when: hf_plan.warnings | length > 0
