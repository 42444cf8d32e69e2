# The file holds a digest of what the agent last loaded, so that an interrupted run loses no reload.
- name: Keep settings that the role has not written
  ansible.builtin.shell: |
    if {{ ('prefixes' not in holdfast_agent_settings) | lower }} &&
      { systemctl is-enabled holdfast-agent || systemctl is-active holdfast-agent; }; then
      echo 'An agent is set up here. First copy its settings to holdfast_agent_settings.' >&2
      exit 1
    fi
    install -D -m 644 /dev/null /etc/holdfast/agent.applied
  args: {creates: /etc/holdfast/agent.applied}

- name: Install the agent
  ansible.builtin.command: "{{ hf_release }}/install agent"
  register: hf_installed
  changed_when: hf_installed.stdout != ''

- name: Install the service's directory
  ansible.builtin.copy:
    src: "{{ hf_dir }}/clients/{{ holdfast_service }}/{{ item }}"
    dest: /etc/holdfast/agent/
    owner: root
    group: holdfast-agent
    mode: "0640"
    directory_mode: "0750"
  diff: false
  loop: [ca.crt, client.crt, client.key, endpoints, name]

- name: Install the agent's settings
  ansible.builtin.copy:
    content: "{{ hostvars.localhost.hf_plan.agents[inventory_hostname] | to_nice_json }}\n"
    dest: /etc/holdfast/agent.json
    owner: root
    group: holdfast-agent
    mode: "0640"
    backup: true
    validate: /opt/holdfast/bin/holdfast-agent --config %s --check-config
  diff: false
  register: hf_agent_file

# The first time is a restart, because a packaged agent would reload the packaged program.
# Settings that have failed must not stay, or the agent would be lost at its next start.
- name: Start or reload the agent
  ansible.builtin.shell: |
    set -e
    cd /etc/holdfast
    wanted=$(echo {{ hf_release }} | cat - agent.json agent/*.crt agent/endpoints agent/name |
      sha256sum)
    if [ ! -s agent.applied ] || ! systemctl --quiet is-active holdfast-agent; then
      action=restart
    elif [ "$(cat agent.applied)" != "$wanted" ]; then
      action=reload
    else
      exit 0
    fi
    if ! systemctl $action holdfast-agent; then
      journalctl -u holdfast-agent -n 10 -o cat >&2
      previous={{ hf_agent_file.backup_file | default('') | quote }}
      [ -z "$previous" ] || { mv "$previous" agent.json; echo 'The old agent.json is back.' >&2; }
      exit 1
    fi
    echo "$wanted" >agent.applied
    echo $action
  register: hf_applied
  changed_when: hf_applied.stdout != ''

- name: Start the agent at boot
  ansible.builtin.systemd: {name: holdfast-agent, enabled: true}
