# The members are about to get revocation lists that may name the agent's certificate. A later step
# can fail, as while a member is down, so the agent gets its new one now. It needs no reload for it.
- name: Read which service the agent has
  ansible.builtin.command: cat /etc/holdfast/agent/name
  register: hf_agent_service
  changed_when: false
  failed_when: false

- name: Install that service's current certificate
  ansible.builtin.copy:
    src: "{{ hf_dir }}/clients/{{ holdfast_service }}/{{ item }}"
    dest: /etc/holdfast/agent/
    owner: root
    group: holdfast-agent
    mode: "0640"
  diff: false
  loop: [ca.crt, client.crt, client.key]
  when:
    - hf_agent_service.stdout == holdfast_service
    - (hf_dir ~ '/clients/' ~ holdfast_service ~ '/client.key') is file
