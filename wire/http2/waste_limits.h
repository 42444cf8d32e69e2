// Sets nghttp2's rate limits on frames that cause work but achieve nothing. Which limits exist
// depends on the release. Even well-behaved peers reach the defaults (1,000 frames, then 33 a
// second).
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstdint>

namespace holdfast::server {

// Allows a burst of `at_once` such frames, and then `per_second`. The limit applies to streams that
// the peer resets. From nghttp2 1.67 on it also applies to frames that are ignored, such as those
// that were in flight when a stream was reset or a GOAWAY was sent.
inline void SetWasteLimits(nghttp2_option* option, uint64_t at_once, uint64_t per_second) {
  nghttp2_option_set_stream_reset_rate_limit(option, at_once, per_second);
#if NGHTTP2_VERSION_NUM >= 0x014300
  nghttp2_option_set_glitch_rate_limit(option, at_once, per_second);
#endif
}

}  // namespace holdfast::server
