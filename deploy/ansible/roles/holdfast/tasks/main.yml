- name: Step {{ hf_step | default('') }}
  ansible.builtin.include_tasks: >-
    {{ hf_step | mandatory('Run or import site.yml, which applies this role in steps.') }}.yml
