- name: Require the administration machine
  ansible.builtin.fail:
    msg: The role also works on this machine. Add localhost to --limit.
  when: hostvars.localhost.hf_plan is undefined

- name: Inspect the machine
  ansible.builtin.shell: |
    pending={{ hf_pending }}
    {{ lookup('file', 'inspect.sh') }}
  register: hf_inspected
  changed_when: false

- name: Keep the result
  ansible.builtin.set_fact:
    hf_machine: "{{ hf_inspected.stdout | from_yaml }}"

- name: Read the archive
  ansible.builtin.shell: |
    case $file in /*) sha256sum <"$file" && exit ;; esac
    echo "There is no archive at $file. Set holdfast_archive to its absolute path." >&2
    exit 1
  environment: {file: "{{ holdfast_archive | expanduser }}"}
  delegate_to: localhost
  vars: {ansible_become: false}
  register: hf_digest
  changed_when: false

- name: Unpack it, unless that was done before
  vars:
    hf_target: /opt/holdfast-{{ hf_digest.stdout[:12] }}
  block:
    - name: Look for the unpacked archive
      ansible.builtin.stat: {path: "{{ hf_target }}"}
      register: hf_unpacked

    - name: Copy the archive
      ansible.builtin.copy:
        src: "{{ holdfast_archive | expanduser }}"
        dest: "{{ hf_target }}.tar.gz"
        mode: "0644"
      when: not hf_unpacked.stat.exists

    - name: Unpack the archive, and check that it runs
      ansible.builtin.shell: |
        set -e
        trap 'rm -rf {{ hf_target }}.part {{ hf_target }}.tar.gz' EXIT
        install -d -m 755 {{ hf_target }}.part
        tar -xzf {{ hf_target }}.tar.gz -C {{ hf_target }}.part --strip-components=1
        {{ hf_target }}.part/bin/holdfastd --version
        find {{ hf_target }}.part -exec sync {} +
        mv -T {{ hf_target }}.part {{ hf_target }}
      when: not hf_unpacked.stat.exists

    - name: Ask for its release
      ansible.builtin.command: "{{ hf_target }}/bin/holdfastctl --version"
      register: hf_asked
      changed_when: false

    - name: Note its directory and its release
      ansible.builtin.set_fact:
        hf_release: "{{ hf_target }}"
        hf_version: "{{ hf_asked.stdout.split()[1] }}"
