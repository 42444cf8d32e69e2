# Prints what the role must know about a machine, as YAML. It changes nothing.
settings=/etc/holdfast/holdfastd.toml
pid=$(systemctl show --value --property MainPID holdfastd) || exit
data=$(sed -n "s/^ *data-dir *= *[\"']\([^\"']*\).*/\1/p" $settings 2>/dev/null)
holds() { "$@" >/dev/null 2>&1 && echo true || echo false; }
# An archive that was installed by hand has the same unit, but no digest in its directory's name.
is_managed() {
  grep /opt/holdfast/ /etc/systemd/system/holdfastd.service &&
    readlink /opt/holdfast | grep -E '/holdfast-[0-9a-f]{12}$'
}
# Debian's packages count only until an archive has taken their place.
releases() {
  [ -e /opt/holdfast ] && bin=/opt/holdfast/bin || bin=/usr/bin
  for program in "/proc/$pid/exe" $bin/holdfastd $bin/holdfast-agent; do
    "$program" --version 2>/dev/null | sed -En 's/^holdfast\S* ([0-9]+(\.[0-9]+){2}).*/"\1"/p'
  done
}
echo "releases: [$(releases | paste -sd,)]"
echo "processor: $(uname -m)"
echo "running: $(holds systemctl is-active holdfastd)"
echo "program: '$(readlink "/proc/$pid/exe")'"
echo "has_data: $(holds test -e "${data:-/var/lib/holdfast/data}/member.json")"
echo "managed: $(holds is_managed)"
echo "pending: $(holds test -e "$pending")"
echo "revocations: '$(cat /etc/holdfast/*-ca.crl 2>/dev/null | base64 -w0)'"
echo "settings: '$(base64 -w0 $settings 2>/dev/null)'"
