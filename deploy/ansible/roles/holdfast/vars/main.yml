ansible_pipelining: true

hf_dir: "{{ hostvars.localhost.hf_plan.dir }}"
hf_member_dir: "{{ hf_dir }}/members/{{ inventory_hostname }}"
hf_login: ". {{ (hf_dir ~ '/clients/root/env') | quote }}"
# Commands run through a shell with quoted arguments, because the module `command` would expand
# $NAME and ~ in them.
hf_admin: "{{ ansible_playbook_python | quote }} -B {{ (role_path ~ '/files/admin.py') | quote }}"
hf_plan_json: "{{ hostvars.localhost.hf_plan | to_json }}"
# The ansible-playbook of this run. A lookup runs in a child of that process.
hf_parent: "{{ lookup('file', '/proc/self/stat').rpartition(')')[2].split()[1] }}"
# It exists from the moment that a member's files change until the member has started with them.
hf_pending: /run/holdfastd-restart-pending
# Whether the cluster is down, so that this run only sets up agents.
hf_outage: "{{ hostvars.localhost.hf_plan.outage }}"

# These are for the steps that site.yml gives an hf_kind, which is agent or site-agent.
hf_site_agent: "{{ hostvars.localhost.hf_plan.site_agents[inventory_hostname] }}"
hf_service: "{{ holdfast_service if hf_kind == 'agent' else hf_site_agent.service }}"
hf_service_dir: "{{ hf_dir }}/clients/{{ hf_service }}"
hf_certificate_files: >-
  {{ ['ca.crt', 'client.crt', 'client.key']
     + ([] if hf_kind == 'agent' else ['server.crt', 'server.key']) }}
