# The current versions that Holdfast is tested with. `./dev --conda` installs them.
# deps/setup.sh has the same list for Debian, with the reason for each package.
channels:
  - conda-forge
  - nodefaults
dependencies:
  # The build.
  - gcc=16
  - gxx=16
  - clangxx=23
  - cmake=4.4
  - ninja
  - make
  - ccache
  - pkgconf
  - git
  # The client library.
  - libgrpc=1.83
  - libprotobuf=7.35
  - libabseil=20260526
  - openssl=3
  - spdlog
  - nlohmann_json
  - libxcrypt
  - xxhash
  - isa-l
  # The programs.
  - rocksdb=11
  - jemalloc
  - libboost-headers
  - libnghttp2
  - zlib
  - lz4-c
  - prometheus-cpp
  - cli11
  - tomlplusplus
  - re2
  - cairo
  # The tests.
  - gtest
  - gmock
  - benchmark
  - etcd=3.4
  - python
  - grpcio
  - protobuf
  - pyyaml
  - pyjwt
  - cryptography
  - nodejs=26
  - curl
  - strace
  - groff
