#include "base/crc32c.h"

#ifdef HOLDFAST_HAS_ISAL
#include <isa-l/crc.h>
#endif
#ifdef __x86_64__
#include <immintrin.h>
#endif

#include <algorithm>
#include <array>

namespace holdfast::base {
namespace {

// Entry [n][b] is the effect of the byte b when n more bytes follow ("slicing by 8").
constexpr size_t kCrcSlices = 8;
constexpr auto kCrcTables = [] {
  constexpr uint32_t kReflectedPolynomial = 0x82F63B78;
  std::array<std::array<uint32_t, 256>, kCrcSlices> tables{};
  for (uint32_t byte = 0; byte < 256; ++byte) {
    uint32_t state = byte;
    for (auto& table : tables) {
      for (int bit = 0; bit < 8; ++bit) state = (state >> 1) ^ ((state & 1) * kReflectedPolynomial);
      table[byte] = state;
    }
  }
  return tables;
}();

// ISA-L 2.30 returns with the upper halves of the vector registers in use. On recent Intel CPUs,
// all later code of the thread then stalls whenever it mixes SSE and AVX, as each memcpy does.
#ifdef __x86_64__
[[gnu::target("avx")]] void ZeroUpperHalves() { _mm256_zeroupper(); }
#endif
[[maybe_unused]] void ReleaseVectorRegisters() {
#ifdef __x86_64__
  if (__builtin_cpu_supports("avx")) ZeroUpperHalves();
#endif
}

}  // namespace

uint32_t ExtendCrc32cPortably(uint32_t crc, std::string_view bytes) {
  uint32_t state = ~crc;
  for (; bytes.size() >= kCrcSlices; bytes.remove_prefix(kCrcSlices)) {
    const uint64_t before = state;
    state = 0;
#pragma GCC unroll 8
    for (size_t i = 0; i < kCrcSlices; ++i) {
      const auto byte = static_cast<uint8_t>(static_cast<uint8_t>(bytes[i]) ^ (before >> (8 * i)));
      state ^= kCrcTables[kCrcSlices - 1 - i][byte];
    }
  }
  for (const char byte : bytes) {
    state = (state >> 8) ^ kCrcTables[0][static_cast<uint8_t>(state ^ static_cast<uint8_t>(byte))];
  }
  return ~state;
}

uint32_t Crc32c(std::string_view bytes) { return ExtendCrc32c(0, bytes); }

uint32_t ExtendCrc32c(uint32_t crc, std::string_view bytes) {
#ifdef HOLDFAST_HAS_ISAL
  constexpr size_t kStep = size_t{1} << 30;  // ISA-L takes the length as an int
  uint32_t state = ~crc;
  while (!bytes.empty()) {
    const size_t n = std::min(bytes.size(), kStep);
    // ISA-L's buffer parameter lacks a const that its code keeps.
    auto* data = reinterpret_cast<unsigned char*>(const_cast<char*>(bytes.data()));
    state = crc32_iscsi(data, static_cast<int>(n), state);
    bytes.remove_prefix(n);
  }
  ReleaseVectorRegisters();
  return ~state;
#else
  return ExtendCrc32cPortably(crc, bytes);
#endif
}

}  // namespace holdfast::base
