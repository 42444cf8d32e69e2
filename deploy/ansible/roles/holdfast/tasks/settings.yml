- name: Install the settings
  ansible.builtin.copy:
    src: "{{ hf_member_dir }}/holdfastd.toml"
    dest: /etc/holdfast/holdfastd.toml
    owner: root
    group: holdfast
    mode: "0640"
    validate: "{{ hf_release }}/bin/holdfastd --config-file %s --check-config"
