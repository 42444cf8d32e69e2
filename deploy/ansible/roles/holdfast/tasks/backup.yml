- name: Write the backup script, unless there is one
  ansible.builtin.copy:
    dest: "{{ hf_plan.backup_job.script }}"
    content: |
      {{ hf_login }}
      holdfastctl backup {{ (hf_dir ~ '-backup') | quote }} --keep-days 14
    force: false
    mode: "0600"
  vars: {ansible_become: false}

- name: Make a directory for the unit's settings
  ansible.builtin.file:
    path: /etc/systemd/system/{{ hf_plan.backup_job.unit }}.service.d
    state: directory
    mode: "0755"
  become: true

- name: Give the unit this cluster's script and holdfastctl
  ansible.builtin.copy:
    dest: /etc/systemd/system/{{ hf_plan.backup_job.unit }}.service.d/10-ansible.conf
    content: |
      # The Ansible role overwrites this file.
      [Service]
      User={{ hf_plan.backup_job.user }}
      Environment=PATH={{ hf_plan.programs }}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/bin
      ExecStart=
      ExecStart=/bin/sh -e {{ hf_plan.backup_job.script_in_unit }}
    mode: "0644"
  become: true

# Members forget the last backup when they restart, so doctor would miss it after an upgrade.
- name: Take a backup, and start the timer
  ansible.builtin.shell: |
    set -e
    unit={{ hf_plan.backup_job.unit | quote }}
    [ "$(systemctl show --value -p NeedDaemonReload "$unit.service")" = no ] ||
      systemctl daemon-reload
    {{ 'false' if hf_restarted else 'true' }} && systemctl --quiet is-enabled "$unit.timer" &&
      systemctl --quiet is-active "$unit.timer" && exit
    systemctl start "$unit.service" || { journalctl -u "$unit" -n 10 -o cat >&2; exit 1; }
    systemctl enable --now "$unit.timer"
    echo started
  vars:
    hf_restarted: >-
      {{ groups.holdfast_members | map('extract', hostvars) | selectattr('hf_started', 'defined')
         | map(attribute='hf_started') | select('changed') | list | length > 0 }}
  become: true
  register: hf_timer
  changed_when: hf_timer.stdout != ''
