#include "base/json_reader.h"

#include <string>
#include <string_view>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace holdfast::base {
namespace {

std::string JsonErrorOf(std::string_view text) {
  const auto parsed = ParseStrictJson(text);
  return parsed ? "" : std::to_string(parsed.error().line) + ": " + parsed.error().what;
}

TEST(JsonReader, GivesTheDocumentThatTheParserGives) {
  for (const std::string_view text :
       {"null", "[]", R"({"a": [1, -2, 0.5, {"a": "\u00e9"}, [true]], "b": {"a": {}}})"})
    EXPECT_EQ(ParseStrictJson(text), nlohmann::json::parse(text)) << text;
}

TEST(JsonReader, RejectsANameThatAppearsTwiceAtAnyDepth) {
  EXPECT_EQ(JsonErrorOf("{\"a\": 1,\n\"a\": 1}"), "2: a appears twice: first on line 1");
  EXPECT_EQ(JsonErrorOf("{\"a\": [{\"b\": 1},\n{\"b\": 1,\n\"\\u0062\": 2}]}"),
            "3: a[1].b appears twice: first on line 2");
  EXPECT_EQ(JsonErrorOf(R"({"": 1, "": 2})"), "1:  appears twice: first on line 1");
}

TEST(JsonReader, NamesTheLineOfAnErrorWithoutItsText) {
  EXPECT_THAT(JsonErrorOf("{\n\"password\": sesame}"),
              testing::AllOf(testing::StartsWith("2: it is not valid JSON: "),
                             testing::Not(testing::HasSubstr("sesame"))));
  EXPECT_EQ(JsonErrorOf("[\n1e999\n]"), "2: a number is too large");
  EXPECT_EQ(JsonErrorOf(std::string("{}\n\0x", 5)), "2: it has a zero byte");
  EXPECT_EQ(JsonErrorOf(std::string(kJsonDepthMax, '[') + std::string(kJsonDepthMax, ']')), "");
  EXPECT_EQ(JsonErrorOf(std::string(100'000, '[')), "1: it is nested more than 16 levels deep");
}

TEST(JsonReader, AllowsCommentsOnlyOnRequest) {
  EXPECT_FALSE(ParseStrictJson("// why\n1").has_value());
  EXPECT_EQ(ParseStrictJson("// why\n1", JsonComments::kAllowed), nlohmann::json(1));
}

TEST(JsonReader, FindsTheLineOfAPathOrOfWhatWouldEncloseIt) {
  constexpr std::string_view kText = "// why\n{\"a\": 1,\n\"ab\": [\n7\n,{\n\"c\": 1}]}";
  EXPECT_EQ(LineOfJsonPath(kText, "a"), 2U);
  EXPECT_EQ(LineOfJsonPath(kText, "ab"), 3U);
  EXPECT_EQ(LineOfJsonPath(kText, "ab[0]"), 4U);
  EXPECT_EQ(LineOfJsonPath(kText, "ab[1].missing"), 5U);
  EXPECT_EQ(LineOfJsonPath(kText, "ab[1].c"), 6U);
  EXPECT_EQ(LineOfJsonPath(kText, "abc"), 1U);
}

}  // namespace
}  // namespace holdfast::base
