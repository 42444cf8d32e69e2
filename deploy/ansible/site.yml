# Makes a Holdfast cluster match the inventory (docs/run/ansible.md). The work alternates between
# this machine and the others, so each play runs one step of the role.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  roles: [{role: holdfast, hf_step: check}]

# Do not list hosts here. Ansible caches the pattern [GROUP, HOST] under the same key as the batch
# HOST of GROUP, and would then run that batch of a serial play on the whole group.
- name: Unpack the archive on each machine
  hosts: holdfast_members{{ ',holdfast_agents' if 'holdfast_agents' in groups else ''
    }}{{ ',holdfast_site_agents' if 'holdfast_site_agents' in groups else '' }}
  gather_facts: false
  become: true
  roles: [{role: holdfast, hf_step: unpack}]

- name: Prepare certificates and settings
  hosts: localhost
  gather_facts: false
  roles: [{role: holdfast, hf_step: prepare}]

- name: Distribute certificates
  hosts: holdfast_members{{ ',holdfast_agents' if 'holdfast_agents' in groups else ''
    }}{{ ',holdfast_site_agents' if 'holdfast_site_agents' in groups else '' }}
  gather_facts: false
  become: true
  roles:
    - role: holdfast
      hf_step: agent_certificate
      hf_kind: site-agent
      when: "'holdfast_site_agents' in group_names"
    - role: holdfast
      hf_step: agent_certificate
      hf_kind: agent
      when: "'holdfast_agents' in group_names"
    - {role: holdfast, hf_step: certificates, when: "'holdfast_members' in group_names"}

- name: Start the members that do not run
  hosts: holdfast_members
  gather_facts: false
  become: true
  any_errors_fatal: true
  roles: [{role: holdfast, hf_step: start}]

# A member that is not ready goes first, because the others cannot be spared until it is.
- name: Restart a changed member that is not ready
  hosts: holdfast_members
  gather_facts: false
  become: true
  serial: 1
  roles: [{role: holdfast, hf_step: restart, when: hf_outdated and hf_readiness.rc != 0}]

- name: Restart a changed member
  hosts: holdfast_members
  gather_facts: false
  become: true
  serial: 1
  roles: [{role: holdfast, hf_step: restart, when: hf_outdated and hf_readiness.rc == 0}]

- name: Record that the cluster exists
  hosts: holdfast_members
  gather_facts: false
  become: true
  strategy: linear
  roles: [{role: holdfast, hf_step: record}]

- name: Set up services and backups
  hosts: localhost
  gather_facts: false
  roles:
    - {role: holdfast, hf_step: outage}
    - {role: holdfast, hf_step: services, when: not hf_plan.outage}
    - {role: holdfast, hf_step: backup, when: holdfast_backup | bool and not hf_plan.outage}

- name: Distribute the revocations of withdrawn services
  hosts: holdfast_members
  gather_facts: false
  become: true
  roles: [{role: holdfast, hf_step: certificates}]

# In an outage, they have data that nothing could give them again, so they are left alone.
- name: Set up the site agents, beginning with one
  hosts: "{{ 'holdfast_site_agents' if 'holdfast_site_agents' in groups else '!all' }}"
  gather_facts: false
  become: true
  serial: [1, 100%]
  roles: [{role: holdfast, hf_step: agent, hf_kind: site-agent, when: not hf_outage | bool}]

- name: Set up the agents, beginning with one
  hosts: "{{ 'holdfast_agents' if 'holdfast_agents' in groups else '!all' }}"
  gather_facts: false
  become: true
  serial: [1, 100%]
  roles: [{role: holdfast, hf_step: agent, hf_kind: agent}]

# A limit that depends on the size of the disks needs every member, so it comes after the agents.
- name: Set the limits, and check the cluster
  hosts: localhost
  gather_facts: false
  roles:
    - {role: holdfast, hf_step: limits, when: not hf_plan.outage}
    - {role: holdfast, hf_step: doctor, when: not hf_plan.outage}
    # The first showing has scrolled away by now.
    - {role: holdfast, hf_step: warn}
