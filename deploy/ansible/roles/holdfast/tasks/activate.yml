- name: Install the server
  ansible.builtin.shell: touch {{ hf_pending }} && {{ hf_release }}/install server

- ansible.builtin.import_tasks: settings.yml

- ansible.builtin.import_tasks: spare.yml
  when: hf_machine.running

- name: Run the member with these files
  block:
    # A member that has come up by itself since the inspection must wait for its turn to restart.
    - name: Start or restart the member
      ansible.builtin.shell: |
        set -e
        {{ '' if hf_machine.running
           else 'systemctl --quiet is-active holdfastd && echo active && exit' }}
        systemctl enable holdfastd
        timeout {{ holdfast_wait_seconds | int }} systemctl restart holdfastd
        rm {{ hf_pending }}
      register: hf_started

    - name: Wait until it is a voter and has caught up
      ansible.builtin.shell:
        cmd: "{{ hf_admin }} ready {{ inventory_hostname | quote }}"
        stdin: "{{ hf_plan_json | string }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      changed_when: false
  rescue:
    - name: Read its log
      ansible.builtin.command: journalctl --unit holdfastd --lines 20 --output cat
      register: hf_log
      changed_when: false

    - name: Stop before another member is changed
      ansible.builtin.fail:
        msg:
          - The member is not ready. Fix the cause, and run the playbook again.
          - "{{ hf_log.stdout_lines }}"
