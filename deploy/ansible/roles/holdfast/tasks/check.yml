- name: Reject check mode
  ansible.builtin.fail:
    msg: --check is not supported, because each step depends on the results of the one before.
  when: ansible_check_mode

- name: Check the variables
  ansible.builtin.shell:
    cmd: "{{ hf_admin }} plan"
    stdin: >-
      {%- set hosts, common = {}, {} -%}
      {%- set members = groups.holdfast_members | default([]) -%}
      {%- set agents = groups.holdfast_agents | default([]) -%}
      {%- set site_agents = groups.holdfast_site_agents | default([]) -%}
      {%- for host in members + agents + site_agents -%}
      {%-   set _ = hosts.update({host: {}}) -%}
      {%-   for name in hostvars[host] | select('match', 'holdfast_|ansible_host$') -%}
      {%-     set _ = hosts[host].update({name: hostvars[host][name]}) -%}
      {%-   endfor -%}
      {%- endfor -%}
      {%- for name in query('varnames', hf_common) -%}
      {%-   set _ = common.update({name: query('vars', name)[0]}) -%}
      {%- endfor -%}
      {%- set with_service = [] -%}
      {%- for host in groups.all if 'holdfast_service' in hostvars[host] -%}
      {%-   set _ = with_service.append(host) -%}
      {%- endfor -%}
      {{ {'members': members, 'agents': agents, 'site_agents': site_agents, 'hosts': hosts,
          'common': common, 'groups': groups, 'with_service': with_service, 'pid': hf_parent | int,
          'sources': ansible_inventory_sources + [playbook_dir]} | to_json }}
  vars:
    ansible_become: false
    hf_common: "^holdfast_(release|downgrade_to|dir|services|limits|backup|renew|\
      (certificate|renew)_days|wait_seconds)$"
  register: hf_checked
  changed_when: false

- name: Keep the result
  ansible.builtin.set_fact:
    hf_plan: "{{ hf_checked.stdout | from_json }}"

- ansible.builtin.import_tasks: warn.yml

# Two runs could each find that a different member can be spared. `tail` holds the lock for as long
# as ansible-playbook lives.
- name: Keep other runs out
  ansible.builtin.shell: |
    set -e
    mkdir -p {{ hf_dir | dirname | quote }}
    exec 9>{{ (hf_dir ~ '.lock') | quote }}
    flock -w 2 9 || { echo 'Another run is changing this cluster. Wait for it.' >&2; exit 1; }
    tail -f -s 0.2 --pid={{ hf_parent }} /dev/null >/dev/null 2>&1 &
  vars: {ansible_become: false}
  changed_when: false
