#include "base/user_text.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/strings.h"

namespace holdfast::base {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

TEST(UserText, TrimRemovesSurroundingWhitespace) {
  EXPECT_EQ(Trim("data\r"), "data");
  EXPECT_EQ(Trim(" \ta b \r\n"), "a b");
  EXPECT_EQ(Trim(" "), "");
}

TEST(UserText, AListMayHaveBlanksAndACommaAtItsEnd) {
  EXPECT_THAT(SplitCommaList("a, b ,c"), ElementsAre("a", "b", "c"));
  EXPECT_THAT(SplitCommaList("a,b,"), ElementsAre("a", "b"));
  EXPECT_THAT(SplitCommaList("a,b, \r"), ElementsAre("a", "b"));
  EXPECT_THAT(SplitCommaList("a,,b"), ElementsAre("a", IsEmpty(), "b"));
  EXPECT_THAT(SplitCommaList(",a"), ElementsAre(IsEmpty(), "a"));
  EXPECT_THAT(SplitCommaList(""), ElementsAre(IsEmpty()));
}

TEST(UserText, DecodeTextAcceptsBomAndCrlfAndRejectsUtf16) {
  EXPECT_EQ(*DecodeText("\xEF\xBB\xBF"
                        "a = 1\r\nb = 2\r\n"),
            "a = 1\nb = 2\n");
  EXPECT_EQ(*DecodeText("a\rb"), "a\rb");
  EXPECT_EQ(*DecodeText(""), "");
  for (const std::string_view utf16 :
       {std::string_view("\xFF\xFE"
                         "a\0",
                         4),
        std::string_view("\xFE\xFF\0a", 4), std::string_view("a\0=\0", 4)}) {
    EXPECT_THAT(DecodeText(utf16).status().ToString(), HasSubstr("UTF-16"));
  }
}

TEST(UserText, ParsesOnlyIntegersInRange) {
  EXPECT_EQ(*ParseInteger<int64_t>(" -5\r"), -5);
  EXPECT_EQ(*ParseInteger<uint64_t>("18446744073709551615"), UINT64_MAX);
  for (const std::string_view bad : {"", " ", "x", "5x", "5 6", "1.5", "1,000", "0x10"}) {
    EXPECT_THAT(ParseInteger<uint64_t>(bad).status().ToString(), HasSubstr("not a whole number"));
  }
  EXPECT_EQ(Message(ParseInteger<int64_t>("999", 0, 100).status()),
            "999 is out of range: write 0 to 100");
  EXPECT_THAT(ParseInteger<int64_t>("99999999999999999999").status().ToString(),
              HasSubstr("out of range"));
  EXPECT_EQ(*ParseInteger<uint64_t>("+5"), 5u);
  EXPECT_EQ(Message(ParseInteger<uint64_t>("-1", 1, 9).status()),
            "-1 is out of range: write 1 to 9");
}

TEST(UserText, ASizeMayHaveAUnit) {
  EXPECT_EQ(*ParseSize<uint64_t>("8589934592"), uint64_t{8} << 30);
  for (const std::string_view eight : {"8G", "8GB", "8GiB", "8Gi", "8 gib", " 8g\r"}) {
    EXPECT_EQ(*ParseSize<uint64_t>(eight), uint64_t{8} << 30) << eight;
  }
  EXPECT_EQ(*ParseSize<int64_t>("-1"), -1);
  for (const std::string_view bad : {"8X", "8Gx", "G8", "8GG"}) {
    EXPECT_FALSE(ParseSize<uint64_t>(bad).ok()) << bad;
  }
  EXPECT_THAT(ParseSize<uint64_t>("1.5G").status().ToString(), HasSubstr("'1.5G' is not a size"));
  EXPECT_THAT(ParseSize<int64_t>("9000000000G").status().ToString(), HasSubstr("out of range"));
  EXPECT_EQ(*ParseSize<int64_t>("-2K"), -2048);
  EXPECT_EQ(*ParseSize<uint64_t>("1K", 1024, 2048), 1024u);
  for (const std::string_view bad : {"1023", "3K", "-1", "99999999999999999999"}) {
    EXPECT_EQ(Message(ParseSize<uint64_t>(bad, 1024, 2048).status()),
              std::string(bad) + " is out of range: write 1024 to 2048 bytes");
  }
}

TEST(UserText, ALabelHasOnlyTheEscapesOfPrometheus) {
  EXPECT_EQ(EscapeForLabel("/zähler/"), "/zähler/");
  EXPECT_EQ(EscapeForLabel("a\"b\\c"), R"(a\"b\\c)");
  EXPECT_EQ(EscapeForLabel("a\n\xE9"), R"(a\\x0a\\xe9)");
  const std::string long_prefix(1000, 'p');  // Two prefixes must not share one series.
  EXPECT_EQ(EscapeForLabel(long_prefix), long_prefix);
}

TEST(UserText, MessagesKeepAllScriptsAndEscapeInvisibleCharacters) {
  for (const std::string_view plain :
       {"", "a b\\", "узел-1", "节点", "é", "\xF0\x9F\x90\xA2", "می\u200Cخواهم"}) {
    EXPECT_EQ(EscapeForMessage(plain), plain);
    EXPECT_TRUE(IsUtf8(plain));
  }
  EXPECT_TRUE(IsUtf8("a\r\u00A0"));
  EXPECT_FALSE(IsUtf8("n\xE9"));
  EXPECT_EQ(EscapeForMessage("a\r"), "a\\x0d");
  EXPECT_EQ(EscapeForMessage("a\u00A0b"), "a\\xc2\\xa0b");
  EXPECT_EQ(EscapeForMessage("\xd8\x9c"), "\\xd8\\x9c");  // U+061C, the Arabic letter mark.
  EXPECT_EQ(EscapeForMessage("\uFEFF"), "\\xef\\xbb\\xbf");
  // Invalid UTF-8: Latin-1 text, a truncated character, overlong encodings, a surrogate, and a code
  // point above U+10FFFF.
  EXPECT_EQ(EscapeForMessage("\xE9t\xE9"), "\\xe9t\\xe9");
  EXPECT_EQ(EscapeForMessage("\xD1"), "\\xd1");
  EXPECT_EQ(EscapeForMessage("\xC0\xAF"), "\\xc0\\xaf");
  EXPECT_EQ(EscapeForMessage("\xE0\x80\xAF"), "\\xe0\\x80\\xaf");
  EXPECT_EQ(EscapeForMessage("\xED\xA0\x80"), "\\xed\\xa0\\x80");
  EXPECT_EQ(EscapeForMessage("\xF4\x90\x80\x80"), "\\xf4\\x90\\x80\\x80");
  EXPECT_EQ(EscapeForMessage("узел", 5), "уз...");
}

TEST(UserText, DescribesStrayCharactersInAPath) {
  for (const std::string_view fine : {"", "data", "/my data/узел", "\xE9"}) {
    EXPECT_EQ(DescribeStrayCharacters(fine), "") << fine;
  }
  EXPECT_THAT(DescribeStrayCharacters("data\r"), HasSubstr("ends with a carriage return"));
  EXPECT_THAT(DescribeStrayCharacters("data "), HasSubstr("ends with a space"));
  EXPECT_THAT(DescribeStrayCharacters(" "), HasSubstr("ends with a space"));
  EXPECT_THAT(DescribeStrayCharacters(" data"), HasSubstr("begins with a space"));
  EXPECT_EQ(DescribeStrayCharacters("da\x01ta"), "contains the control character \\x01");
}

TEST(UserText, FindsTheClosestMatchForATypo) {
  const std::vector<std::string> known = {"get", "put", "prefix", "list"};
  EXPECT_EQ(ClosestMatch("gett", known), "get");
  EXPECT_EQ(ClosestMatch("prefx", known), "prefix");
  EXPECT_EQ(ClosestMatch("lsit", known), "list");
  EXPECT_EQ(ClosestMatch("no-such-flag", known), "");
  EXPECT_EQ(ClosestMatch("xyz", known), "");
}

TEST(UserText, DurationsMayHaveDaysAndWeeks) {
  const std::pair<const char*, absl::Duration> cases[] = {
      {"30d", absl::Hours(720)},      {"1.5d", absl::Hours(36)},
      {"1w2d12h", absl::Hours(228)},  {"1d30m", absl::Minutes(1470)},
      {"250ms", absl::Seconds(0.25)}, {"inf", absl::InfiniteDuration()}};
  absl::Duration duration;
  for (const auto& [text, expected] : cases) {
    EXPECT_TRUE(base::ParseDuration(text, &duration)) << text;
    EXPECT_EQ(duration, expected) << text;
  }
  for (const char* text : {"", "d", "30", "-1d", "1d-1h", "1d1w", "1d2", "1..d", "1dinf", "1dd"}) {
    EXPECT_FALSE(base::ParseDuration(text, &duration)) << text;
  }
}

}  // namespace
}  // namespace holdfast::base
