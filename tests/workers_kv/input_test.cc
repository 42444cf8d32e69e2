// Tests the parsers of the Workers KV interface.
#include "workers_kv/input.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <string>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "workers_kv/errors.h"
#include "workers_kv/form.h"
#include "workers_kv/layout.h"

namespace holdfast::workers_kv {
namespace {

using testing::HasSubstr;

constexpr char kFormType[] = "multipart/form-data; charset=utf-8; boundary=\"XX\"";

std::string FormOf(const std::vector<std::pair<std::string, std::string>>& fields) {
  std::string body;
  for (const auto& [name, content] : fields) {
    body += "--XX\r\nContent-Disposition: form-data; filename=\"a; name=b\"; name=\"" + name;
    body += "\"\r\n\r\n" + content + "\r\n";
  }
  return body + "--XX--\r\n";
}

TEST(KvForm, AValueKeepsEveryByte) {
  for (const std::string value : {"", "\r\n", "a--XX", "a\r\n--X", "\r\n\r\n\xff"}) {
    Pair pair;
    ASSERT_TRUE(ParseForm(kFormType, FormOf({{"metadata", "[1]"}, {"value", value}}), &pair).ok());
    EXPECT_EQ(pair.value, value);
    EXPECT_EQ(pair.metadata, "[1]");
  }
}

TEST(KvForm, MetadataIsRebuiltFromTheFieldsOfTheSdk) {
  const std::string body = FormOf({{"value", "v"},
                                   {"metadata[who]", "ann"},
                                   {"metadata[deep][list][]", "1"},
                                   {"metadata[deep][list][]", "true"},
                                   {"metadata[rows][][a]", "1"},
                                   {"metadata[rows][][b]", "2"},
                                   {"metadata[rows][][a]", "3"}});
  Pair pair;
  ASSERT_TRUE(ParseForm(kFormType, body, &pair).ok());
  EXPECT_EQ(pair.metadata,
            R"({"who":"ann","deep":{"list":["1","true"]},"rows":[{"a":"1","b":"2"},{"a":"3"}]})");
}

TEST(KvForm, EveryTruncationAndEveryContradictionIsRejected) {
  const std::string body = FormOf({{"value", "v"}, {"metadata", "{}"}});
  Pair pair;
  for (size_t size = 0; size < body.size() - 2; ++size) {
    EXPECT_EQ(HttpStatusOf(ParseForm(kFormType, body.substr(0, size), &pair)), 400) << size;
  }
  for (const char* second : {"metadata[a]", "metadata[a][b]", "metadata[]", "metadata[b"}) {
    const std::string form = FormOf({{"value", ""}, {"metadata[a]", "1"}, {second, "2"}});
    EXPECT_EQ(HttpStatusOf(ParseForm(kFormType, form, &pair)), 400) << second;
  }
  EXPECT_FALSE(ParseForm(kFormType, FormOf({{"metadata", "{}"}}), &pair).ok());
  EXPECT_FALSE(ParseForm("multipart/form-data", body, &pair).ok());
}

TEST(KvForm, RandomEditsGiveValidMetadataOrAClientError) {
  const auto seed = static_cast<uint64_t>(testing::UnitTest::GetInstance()->random_seed());
  SCOPED_TRACE("--gtest_random_seed=" + std::to_string(seed));
  base::Rng rng(seed);
  constexpr std::string_view kBytes = "[]\"\r\n-;=Xa\xff";
  for (int round = 0; round < 20'000; ++round) {
    std::string body = FormOf({{"value", "v"}, {"metadata[a][][b]", "1"}, {"metadata[a][]", "2"}});
    for (int edit = 0; edit < 3; ++edit) {
      body.replace(rng.Below(body.size()), rng.Below(3), 1, kBytes[rng.Below(kBytes.size())]);
    }
    Pair pair;
    const absl::Status status = ParseForm(kFormType, body, &pair);
    ASSERT_TRUE(status.ok() ? pair.metadata.empty() || IsJson(pair.metadata)
                            : HttpStatusOf(status) == 400);
  }
}

TEST(KvJson, EachLimitIsNamed) {
  const auto problem = [](const std::string& text) {
    return std::string(ParseJson(text, SIZE_MAX).status().message());
  };
  std::string wide = "{";
  for (size_t i = 0; i <= kJsonMembersMax; ++i) wide += "\"" + std::to_string(i) + "\":0,";
  std::string many = "[";
  for (size_t i = 0; i <= kJsonValuesMax; ++i) many += "0,";
  EXPECT_THAT(problem(std::string(1 << 20, '[')), HasSubstr("nested more than"));
  EXPECT_THAT(problem(wide), HasSubstr("more than 256 members"));
  EXPECT_THAT(problem(many), HasSubstr("split the request"));
  EXPECT_THAT(problem(R"([{"key":"a")"), HasSubstr("cut off"));
  EXPECT_THAT(problem(std::string("[]\0junk", 7)), HasSubstr("UTF-16"));
  EXPECT_EQ(problem("\xef\xbb\xbf[]\r\n"), "");
}

TEST(KvJson, AValueKeepsItsOrderAndItsTypes) {
  const std::string text = R"({"z":[1,-2,1.5,true,null,{}],"a":{"b":[[]],"":"ä"}})";
  EXPECT_EQ(DumpExactly(ParseJson(text, kSmallJsonBytesMax).value_or(nullptr)), text);
}

TEST(KvJson, LoneSurrogatesAndZerosSurviveInAnyOrder) {
  const std::array<std::string, 7> pieces = {R"(\ud83c)", R"(\udf89x)", R"(\u0000)", R"(\\)",
                                             "ud83c",     "d83c",       "\xc3\xa4"};
  for (const std::string& first : pieces) {
    for (const std::string& second : pieces) {
      const std::string text = R"({")" + first + second + R"(":"\ud800"})";
      const bool is_pair = first == pieces[0] && second == pieces[1];
      const std::string expected = is_pair ? "{\"\xf0\x9f\x8e\x89x\":\"\\ud800\"}" : text;
      EXPECT_TRUE(IsJson(text)) << text;
      EXPECT_EQ(DumpExactly(ParseJson(text, kSmallJsonBytesMax).value_or(nullptr)), expected);
    }
  }
  for (const char* const cut_off : {R"("\ud83)", R"("\ud83c\)", R"("\ud83c\u)", R"(\ud83c)"})
    EXPECT_FALSE(IsJson(cut_off)) << cut_off;
  EXPECT_EQ(AsAscii("[\n\"\xc3\xa4\x7f\"]"), R"([ "\u00e4\u007f"])");
}

TEST(KvLayout, AManifestIsStable) {
  const Manifest manifest = {.upload = std::string(32, 'a'), .bytes = (1 << 20) + 1, .crc32c = 7};
  const std::string stored = "\xffholdfast-parts 1 " + manifest.upload + " 1048577 7";
  EXPECT_EQ(manifest.Encode(), stored);
  EXPECT_EQ(Manifest::Decode(stored).value_or(Manifest()).parts(), 2u);
  const std::string prefix = Namespace::DefaultPrefix(std::string(32, 'b'));
  const Upload upload = {prefix + "k", manifest.upload};
  EXPECT_EQ(upload.PartKey(1), prefix + "\xffk\xff" + manifest.upload + "/01");
  EXPECT_EQ(Upload::OfPart(upload.PartKey(1)), upload);
  EXPECT_EQ(Upload::NamedBy(upload.key, stored), upload);
  EXPECT_EQ(Upload::NamedBy(upload.PartKey(0), stored), std::nullopt);
  EXPECT_EQ(Upload::NamedBy("/p/k", stored), std::nullopt);
  EXPECT_FALSE(Manifest::Decode(stored + " 0").has_value());
}

}  // namespace
}  // namespace holdfast::workers_kv
