# The first check keeps new files from a member that may not restart. activate.yml checks again.
- ansible.builtin.import_tasks: spare.yml
- ansible.builtin.import_tasks: activate.yml
