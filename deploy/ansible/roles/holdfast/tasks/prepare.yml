- name: Unpack the archive here
  ansible.builtin.import_tasks: unpack.yml
  become: true

- name: Install holdfastctl here
  ansible.builtin.command: "{{ hf_release }}/install client"
  become: true
  register: hf_installed
  changed_when: hf_installed.stdout != ''

- name: Create or update the cluster's directory
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} prepare"
    stdin: >-
      {%- set machines = {} -%}
      {%- for host in groups.holdfast_members if hostvars[host].hf_release is defined -%}
      {%-   set _ = machines.update({host: hostvars[host].hf_machine}) -%}
      {%- endfor -%}
      {{ hf_plan | combine({'machines': machines}) | to_json }}
  vars: {ansible_become: false}
  register: hf_prepared
  changed_when: hf_prepared.stdout != ''

- name: Show what has changed in it
  ansible.builtin.debug: {var: hf_prepared.stdout_lines}
  when: hf_prepared is changed
