# Sets up the machine's agent, or its site agent if hf_kind is site-agent.
- name: Require the service's directory
  ansible.builtin.fail:
    msg: >-
      The service {{ hf_service }} has no certificate yet, and cannot be added while the cluster is
      down. Run the playbook again when the cluster is back.
  when: hf_outage | bool and (hf_service_dir ~ '/client.key') is not file

# The file holds a digest of what the agent last loaded, so that an interrupted run loses no reload.
# A site agent that was set up by hand has left the prefixes of its former login.
- name: Keep settings that the role has not written
  ansible.builtin.shell: |
    if {{ (hf_kind == 'agent' and 'prefixes' not in holdfast_agent_settings) | lower }} &&
      { systemctl is-enabled holdfast-agent || systemctl is-active holdfast-agent; }; then
      echo 'An agent is set up here. First copy its settings to holdfast_agent_settings.' >&2
      exit 1
    fi
    [ {{ hf_kind }} = agent ] || rm -f /etc/holdfast/site-agent/prefixes
    install -D -m 644 /dev/null /etc/holdfast/{{ hf_kind }}.applied
  args: {creates: "/etc/holdfast/{{ hf_kind }}.applied"}

- name: Install the agent
  ansible.builtin.command: "{{ hf_release }}/install agent"
  register: hf_installed
  changed_when: hf_installed.stdout != ''

- name: Install the service's directory
  ansible.builtin.copy:
    src: "{{ hf_service_dir }}/{{ item }}"
    dest: /etc/holdfast/{{ hf_kind }}/
    owner: root
    group: holdfast-agent
    mode: "0640"
    directory_mode: "0750"
  diff: false
  loop: >-
    {{ hf_certificate_files + ['endpoints', 'name']
       + query('fileglob', hf_service_dir ~ '/site_*') | map('basename') | list }}

- name: Install the agent's settings
  ansible.builtin.copy:
    content: "{{ (hostvars.localhost.hf_plan.agents[inventory_hostname] if hf_kind == 'agent'
                  else hf_site_agent.settings) | to_nice_json }}\n"
    dest: /etc/holdfast/{{ hf_kind }}.json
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
    kind={{ hf_kind }}
    wanted=$(echo {{ hf_release }} | cat - $kind.json $kind/*.crt $kind/endpoints $kind/name \
      $(find $kind/ -name 'site_*') | sha256sum)
    if [ ! -s $kind.applied ] || ! systemctl --quiet is-active holdfast-$kind; then
      action=restart
    elif [ "$(cat $kind.applied)" != "$wanted" ]; then
      action=reload
    else
      exit 0
    fi
    if ! systemctl $action holdfast-$kind; then
      journalctl -u holdfast-$kind -n 10 -o cat >&2
      previous={{ hf_agent_file.backup_file | default('') | quote }}
      [ -z "$previous" ] || { mv "$previous" $kind.json; echo "The old $kind.json is back." >&2; }
      exit 1
    fi
    echo "$wanted" >$kind.applied
    echo $action
  register: hf_applied
  changed_when: hf_applied.stdout != ''

- name: Start the agent at boot
  ansible.builtin.systemd: {name: "holdfast-{{ hf_kind }}", enabled: true}

# The agents are about to depend on a site agent. In an outage, doctor cannot check an agent.
- name: Wait until it has its data
  ansible.builtin.script:
    cmd: >-
      await_agent.py {{ holdfast_wait_seconds | int }}
      {{ '' if hf_kind == 'agent' else hf_site_agent.address | quote }}
    executable: python3
  changed_when: false
  when: hf_kind == 'site-agent' or hf_outage | bool
