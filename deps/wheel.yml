# What the wheel's library is built with (decision 039). The versions are those of environment.yml,
# with which the tests run.
channels:
  - conda-forge
  - nodefaults
dependencies:
  # The oldest glibc that the wheel supports, which is that of RHEL 8.
  - sysroot_linux-64=2.28
  - gcc=16
  - gxx=16
  - cmake=4.4
  - libgrpc=1.83
  - libprotobuf=7.35
  - libabseil=20260526
  - openssl=3
  - spdlog
  - nlohmann_json
  - libxcrypt
  - xxhash
  - isa-l
  - zlib
