# The members are about to get revocation lists that may name the agent's certificate. A later step
# can fail, as while a member is down, so the agent gets its new one now. It needs no reload for it.
- name: Read which service the agent has
  ansible.builtin.command: cat /etc/holdfast/{{ hf_kind }}/name
  register: hf_agent_service
  changed_when: false
  failed_when: false

- name: Install that service's current certificate
  ansible.builtin.copy:
    src: "{{ hf_service_dir }}/{{ item }}"
    dest: /etc/holdfast/{{ hf_kind }}/
    owner: root
    group: holdfast-agent
    mode: "0640"
  diff: false
  loop: "{{ hf_certificate_files }}"
  when:
    - hf_agent_service.stdout == hf_service
    - (hf_service_dir ~ '/client.key') is file
