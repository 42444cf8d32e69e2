#!/usr/bin/env bash
# old_packages.sh DIR ROOT: makes 0.14.0's server and client packages in DIR, from its packaging in
# git and its programs in HOLDFAST_OLD_RELEASES. They lack only the man pages and completions.
# It adds the libraries that the Debian in ROOT needs for them, because the machines are offline.
set -euo pipefail
commit=c0820f58
dir=$(realpath -m "$1") root=$(realpath "$2") script=$(realpath "$0")
programs=$(realpath "$HOLDFAST_OLD_RELEASES")
cmp -s "$script" "$dir/made-by" && exit
rm -rf "$dir"
mkdir -p "$dir"/work/{usr/{bin,lib/{systemd/system,sysusers.d}},etc/holdfast} "$dir/partial"
git archive $commit:deploy debian systemd | tar -x -C "$dir/work"
git show $commit:CHANGELOG.md >"$dir/work/CHANGELOG.md"
cd "$dir/work"
exec >"$dir/log"
for name in holdfastd holdfastctl; do
  file=$programs/$name.$commit
  [ -f "$file" ] || file=$file.xz
  xz --decompress --stdout --force "$file" >usr/bin/$name
done
chmod +x usr/bin/*
cp systemd/holdfastd.service usr/lib/systemd/system
cp systemd/holdfast.sysusers usr/lib/sysusers.d/holdfast.conf
cp systemd/holdfastd.toml etc/holdfast
sed -i '\|^usr/share|d' debian/*.install
sed -i '/cmake --install/d; /-pholdfast-agent/d; s/ -Nholdfast-agent//; s/python3,//' debian/rules
awk -v RS= -v ORS='\n\n' '/^(Source|Package: holdfast-(server|client))/' debian/control >control
mv control debian
printf 'holdfast (0.14.0) stable; urgency=medium\n\n  * For tests.\n\n -- %s  %s\n' \
  'The Holdfast developers <holdfast@localhost>' "$(date -R)" >debian/changelog
DEB_BUILD_OPTIONS=nostrip DPKG_DEB_COMPRESSOR_TYPE=none dpkg-buildpackage -b -d --no-sign
apt-get install -y -qq --download-only --no-install-recommends -o APT::Sandbox::User=root \
  -o "Dir::State::status=$root/var/lib/dpkg/status" -o "Dir::Cache::archives=$dir" "$dir"/*.deb
rm -r "$dir/work"
cp "$script" "$dir/made-by"
