# docs/run/ansible.md describes these. The first group is for the whole cluster.
holdfast_release: ""
holdfast_downgrade_to: ""
holdfast_dir: ~/prod
holdfast_services: {}
holdfast_limits: {}
holdfast_backup: true
holdfast_certificate_days: 730
holdfast_renew_days: 90
holdfast_renew: false
holdfast_wait_seconds: 300

# The archive that this role came from, or the one beside it for the machine's processor.
holdfast_archive: >-
  {{ (role_path ~ '/../../..') | realpath
     | regex_replace('(x86_64|aarch64)$', hf_machine.processor) }}.tar.gz
holdfast_agent_settings: {}
