- name: Require one member at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    quiet: true

# The first check keeps new files from a member that may not restart. activate.yml checks again.
- ansible.builtin.import_tasks: spare.yml
- ansible.builtin.import_tasks: activate.yml
