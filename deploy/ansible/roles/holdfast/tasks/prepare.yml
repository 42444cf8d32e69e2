- name: Unpack the archive here
  ansible.builtin.import_tasks: unpack.yml
  become: true

- name: Use this archive's holdfastctl for this cluster
  ansible.builtin.set_fact:
    hf_plan: "{{ hf_plan | combine({'programs': hf_release ~ '/bin'}) }}"

# Up to here, the machines have only unpacked their archives.
- name: Check the releases
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} releases"
    stdin: >-
      {%- set archives, installed, running = {'localhost': hf_version}, {}, [] -%}
      {%- for host in groups.holdfast_members + groups.holdfast_agents | default([])
          + groups.holdfast_site_agents | default([]) if hostvars[host].hf_version is defined -%}
      {%-   set _ = archives.update({host: hostvars[host].hf_version}) -%}
      {%-   set _ = installed.update({host: hostvars[host].hf_machine.releases}) -%}
      {%-   set _ = running.extend([host] if hostvars[host].hf_machine.running else []) -%}
      {%- endfor -%}
      {{ hf_plan | combine({'archives': archives, 'installed': installed, 'running': running})
         | to_json }}
  vars: {ansible_become: false}
  changed_when: false

- name: Install holdfastctl here, unless another cluster has brought a newer one
  ansible.builtin.command: "{{ '/opt/holdfast' if hf_has_newer else hf_release }}/install client"
  vars:
    hf_has_newer: >-
      {{ '/opt/holdfast' is exists
         and hf_machine.releases | select('version', hf_version, '>') | list | length > 0 }}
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
