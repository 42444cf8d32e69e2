// Tests the forms in which addresses and texts travel.
#include <optional>
#include <string>
#include <string_view>

#include <gtest/gtest.h>

#include "base/endpoint.h"
#include "base/percent.h"
#include "base/utf8.h"

namespace holdfast::base {
namespace {

TEST(PercentEncoding, EncodesWhatEachPlaceCannotCarry) {
  EXPECT_EQ(PercentEncoded("a b/\xc3\xa9", "/"), "a%20b/%C3%A9");
  EXPECT_EQ(PercentEncodedForGrpc(" 5% of \"a\"\n "), "%205%25 of \"a\"%0A%20");
  EXPECT_EQ(PercentEncodedForGrpc(" "), "%20");
}

TEST(PercentEncoding, EveryByteSurvives) {
  for (int byte = 0; byte < 256; ++byte) {
    const std::string text = {'a', static_cast<char>(byte), 'b'};
    const bool is_plain = byte >= ' ' && byte <= '~' && byte != '%';
    EXPECT_EQ(PercentEncodedForGrpc(text) == text, is_plain) << byte;
    EXPECT_EQ(PercentDecoded(PercentEncodedForGrpc(text)), text);
    EXPECT_EQ(PercentDecoded(PercentEncoded(text, ""), /*plus_is_space=*/true), text);
  }
}

TEST(PercentEncoding, AStrayPercentSignStandsForItself) {
  EXPECT_EQ(PercentDecoded("%-1+%4g%4"), "%-1+%4g%4");
  EXPECT_EQ(PercentDecoded("a+%2b", /*plus_is_space=*/true), "a +");
}

TEST(Utf8Cut, GoesBackToTheStartOfACharacter) {
  constexpr std::string_view kText = "a\xf0\x9f\x98\x80";
  for (size_t at = 1; at < kText.size(); ++at) EXPECT_EQ(CharacterStart(kText, at), 1U);
  EXPECT_EQ(CharacterStart(kText, kText.size()), kText.size());
  EXPECT_EQ(CharacterStart(std::string(100, '\x80'), 50), 47U);
}

TEST(HostAndPort, AreSplitAndChecked) {
  EXPECT_EQ(WithoutPort("[::1]:2379"), "[::1]");
  EXPECT_EQ(WithoutPort("[::1]"), "[::1]");
  EXPECT_EQ(WithoutPort("ipv4:10.0.0.1:5"), "ipv4:10.0.0.1");
  EXPECT_FALSE(SplitEndpoint("https://[::1]/").has_value());
  EXPECT_EQ(ParseHost("[fe80::1%2]"), "fe80::1%2");
  EXPECT_EQ(ParseHost("a_b-c.example"), "a_b-c.example");
  for (const std::string_view host : {"", "[", "[]", "[ab]", "::1", "a b", "[::g]"})
    EXPECT_EQ(ParseHost(host), std::nullopt) << host;
  EXPECT_EQ(ParsePort("65535"), 65535);
  for (const std::string_view port : {"", "65536", "-1", "+1", " 1", "1x"})
    EXPECT_EQ(ParsePort(port), std::nullopt) << port;
}

}  // namespace
}  // namespace holdfast::base
