# A member loads these files without a restart, so they need no quorum.
- name: Create the user holdfast and /etc/holdfast
  ansible.builtin.shell: |
    set -e
    systemd-sysusers {{ hf_release }}/lib/sysusers.d/holdfast.conf
    install -d -m 755 /etc/holdfast
  when: not hf_machine.settings

- name: List the installed files
  ansible.builtin.find: {paths: /etc/holdfast, get_checksum: true}
  register: hf_found

- name: Install the certificates, keys and revocation lists that differ
  ansible.builtin.copy:
    src: "{{ hf_member_dir }}/{{ item }}"
    dest: /etc/holdfast/{{ item }}
    owner: root
    group: holdfast
    mode: "0640"
  diff: false
  loop: "{{ query('fileglob', hf_member_dir ~ '/*') | map('basename') | sort }}"
  when:
    - item != 'holdfastd.toml'
    - lookup('file', hf_member_dir ~ '/' ~ item, rstrip=false) | hash('sha1') not in hf_found.files
      | selectattr('path', '==', '/etc/holdfast/' ~ item) | selectattr('mode', '==', '0640')
      | selectattr('gr_name', '==', 'holdfast') | map(attribute='checksum')
