// Tests the file formats of `holdfastctl apply` and `holdfastctl export`.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/str_replace.h"
#include "base/rng.h"
#include "ctl/files/apply_plan.h"
#include "ctl/files/directory_tree.h"
#include "ctl/files/formats.h"
#include "ctl/files/source_tree.h"
#include "tests/scratch_dir.h"

namespace holdfast::ctl {
namespace {

using ::testing::HasSubstr;
using namespace std::string_literals;
using enum FileFormat;

std::string DecodeErrorOf(FileFormat format, const std::string& text) {
  return std::string(DecodeFile(format, text).status().message());
}

std::string Repeated(const std::string& text, size_t times) {
  std::string out;
  for (size_t i = 0; i < times; ++i) out += text;
  return out;
}

TEST(FileFormats, ValuesInsideAYamlListHaveTheTypesOfTheCoreSchema) {
  const auto values = DecodeFile(kYaml,
                                 "list: [False, TRUE, ~, {a: }, no, '1', 010, +1., -.5e+3, 0o17,\n"
                                 "  0xFFFFFFFFFFFFFFFFFF, 1_000, .inf, 1e, !!str 1, !!int '2']\n"
                                 "alone: False\nnumber: 010");
  EXPECT_EQ(values.value_or(FileValues()),
            (FileValues{{"list", R"([false,true,null,{"a":null},"no","1","010",1.0,-0.5e+3,15,)"
                                 R"(4722366482869645213695,"1_000",".inf","1e","1",2])"},
                        {"alone", "False"},
                        {"number", "010"}}));
}

TEST(FileFormats, ANumberInAYamlListKeepsItsLeadingZerosUnlessItHasATag) {
  const auto values = DecodeFile(kYaml,
                                 "texts: [01067, {mode: 0644}, -007, +01, 00, 01.10]\n"
                                 "numbers: [0, -0, 0.5, 0e1, 100, 0x010, 0o644, !!int 010]");
  EXPECT_EQ(values.value_or(FileValues()),
            (FileValues{{"texts", R"(["01067",{"mode":"0644"},"-007","+01","00","01.10"])"},
                        {"numbers", "[0,-0,0.5,0e1,100,16,420,10]"}}));
}

TEST(FileFormats, PropertiesAreReadAsJavaReadsThem) {
  const auto values =
      DecodeFile(kProperties,
                 "# a comment \\\n! another\n greeting = caf\\u00e9 \\ud83d\\ude00\n"
                 "db.url:jdbc\\:h2\nroom hall #2 \ra\\ b\\=c==d\nempty\n"
                 "list=1,\\\n    #2\\\\\nquoted=\"x\"\\t\\q");
  EXPECT_EQ(values.value_or(FileValues()), (FileValues{{"greeting", "café 😀"},
                                                       {"db.url", "jdbc:h2"},
                                                       {"room", "hall #2 "},
                                                       {"a b=c", "=d"},
                                                       {"empty", ""},
                                                       {"list", "1,#2\\"},
                                                       {"quoted", "\"x\"\tq"}}));
  EXPECT_THAT(DecodeErrorOf(kProperties, "a=1\npath=C:\\users"), HasSubstr("line 2: \\u is not"));
  EXPECT_THAT(DecodeErrorOf(kProperties, "a=\\ud83d"), HasSubstr("line 1: \\u is not"));
  EXPECT_THAT(DecodeErrorOf(kProperties, "a=1\na=2"), HasSubstr("given twice"));
  EXPECT_EQ(DecodeFile(kProperties, "a=1\nb=2\na=1").value_or(FileValues()),
            (FileValues{{"a", "1"}, {"b", "2"}}));
  EXPECT_THAT(DecodeErrorOf(kProperties, "a\u00a0= 1"), HasSubstr("no-break space"));
}

TEST(FileFormats, NeitherCarriageReturnsNorARulerHideKeys) {
  const FileValues both = {{"a", "1"}, {"b", "2"}};
  EXPECT_EQ(DecodeFile(FileFormat::kEnv, "# note\ra=1\rb=2\r").value_or(FileValues()), both);
  EXPECT_EQ(DecodeFile(kProperties, "a=1\n#---\nb=2", DocumentChoice::kAll).value_or(FileValues()),
            both);
}

TEST(FileFormats, OneOfSeveralDocumentsCanBeChosen) {
  for (const auto& [format, text] : {std::pair(kYaml, "a: 1\n---\na: 2\nb: 3\n"),
                                     std::pair(kProperties, "a=1\n#---\na=2\nb=3\n")}) {
    EXPECT_THAT(DecodeErrorOf(format, text), HasSubstr("--document 1"));
    EXPECT_EQ(DecodeFile(format, text, 1).value_or(FileValues()), (FileValues{{"a", "1"}}));
    EXPECT_EQ(DecodeFile(format, text, 2).value_or(FileValues()),
              (FileValues{{"a", "2"}, {"b", "3"}}));
    EXPECT_THAT(DecodeFile(format, text, 3).status().ToString(), HasSubstr("has only 2"));
  }
  EXPECT_EQ(
      DecodeFile(kProperties, "#---\na=1\n#---\n# A banner\n#---\nb=2").value_or(FileValues()),
      (FileValues{{"a", "1"}, {"b", "2"}}));
  EXPECT_THAT(DecodeFile(kYaml, Repeated("[", 1'000'000), 2).status().ToString(),
              HasSubstr("levels deep"));
}

TEST(FileFormats, APlanNamesWhatTheDefaultGuardsWouldReject) {
  const std::vector<Entry> stored = {{.key = "/p/a", .value = "1"}};
  const auto guarded = [&](const FileValues& source) {
    return DescribeGuardViolation(PlanApply("/p/", stored, source, /*prune=*/true));
  };
  EXPECT_EQ(guarded({{"b", std::string(4000, 'x')}}), "");
  EXPECT_EQ(guarded({{"a", std::string(5000, 'x')}}), "the growth from 5 to 5004 bytes");
  EXPECT_EQ(guarded({}), "the removal of so many keys");
}

TEST(FileFormats, TheSameSettingsGiveTheSameKeysHoweverTheFileWasSaved) {
  const FileValues expected = {
      {"db/hosts", R"(["a",2,true])"}, {"db/port", "5432"}, {"motd", "é\nb"}, {"on", "false"}};
  for (const auto& [format, text] : {
           std::pair(kJson, R"({"motd": "é\nb", "on": false,  // a comment
                                "db": {"port": 5432, "hosts": ["a", 2, true]}})"),
           std::pair(kYaml,
                     "---\nmotd: |-\n  é\n  b\non: false\ndb:\n  port: 5432 # default\n"
                     "  hosts: [a, 2, true]\n---\n"),
           std::pair(kToml,
                     "motd = '''\né\nb'''\non = false\n[db]\nport = 5_432\n"
                     "hosts = ['a', 2, true]"),
           std::pair(kEnv,
                     "# a comment\nmotd=\"é\nb\"\n export on = false # off\n\n"
                     "db/port=5432\ndb/hosts='[\"a\",2,true]'"),
           std::pair(FileFormat::kConsul, R"([{"key": "db/", "flags": 0, "value": ""},
                                {"key": "db/hosts", "flags": 0, "value": "WyJhIiwyLHRydWVd"},
                                {"key": "db/port", "flags": 0, "value": "NTQzMg=="},
                                {"key": "motd", "flags": 0, "value": "w6kKYg=="},
                                {"key": "on", "flags": 0, "value": "ZmFsc2U="}])"),
       }) {
    for (const std::string& saved :
         {std::string(text), "\xEF\xBB\xBF" + absl::StrReplaceAll(text, {{"\n", "\r\n"}})}) {
      EXPECT_EQ(DecodeFile(format, saved).value_or(FileValues()), expected)
          << saved << DecodeErrorOf(format, saved);
    }
    EXPECT_THAT(DecodeErrorOf(format, "\xFF\xFE{\0}\0"s), HasSubstr("UTF-16"));
    EXPECT_THAT(DecodeErrorOf(format, "\n\ncaf\xE9"), HasSubstr("line 3: it is not UTF-8"));
    EXPECT_EQ(DecodeFile(format, " \n").value(), FileValues());
  }
}

TEST(FileFormats, AScalarIsTheTextThatWasWritten) {
  EXPECT_EQ(DecodeFile(kYaml,
                       "a: no\nb: 010\nc: 1.10\nd:\ne: 12:30\nno: [no, 010, 1.10, '1']\n"
                       "f: !!binary AP8=")
                .value(),
            (FileValues{{"a", "no"},
                        {"b", "010"},
                        {"c", "1.10"},
                        {"d", ""},
                        {"e", "12:30"},
                        {"f", "\0\xFF"s},
                        {"no", R"(["no","010",1.10,"1"])"}}));
  EXPECT_EQ(
      DecodeFile(kJson, R"({"a": 1.10, "b": 123456789012345678901234567890, "c": null})").value(),
      (FileValues{{"a", "1.10"}, {"b", "123456789012345678901234567890"}, {"c", "null"}}));
  EXPECT_EQ(DecodeFile(kToml, "a = 2026-01-02\nb = 1.0\nc = [inf]").value(),
            (FileValues{{"a", "2026-01-02"}, {"b", "1.0"}, {"c", R"(["inf"])"}}));
  EXPECT_EQ(DecodeFile(kEnv, "A=$HOME\nB=a#b\nC='\\n'\nD=\"\\n\\d\\\"\"\nE=\nF= # none\nexport=1")
                .value(),
            (FileValues{{"A", "$HOME"},
                        {"B", "a#b"},
                        {"C", "\\n"},
                        {"D", "\n\\d\""},
                        {"E", ""},
                        {"F", ""},
                        {"export", "1"}}));
}

TEST(FileFormats, ANoBreakSpaceInATextStaysAndIsNotBlamed) {
  EXPECT_EQ(DecodeFile(kYaml, "a\u00a0a: 5\u00a0-\u00a07\nb: '\u00a0'").value(),
            (FileValues{{"a\u00a0a", "5\u00a0-\u00a07"}, {"b", "\u00a0"}}));
  EXPECT_THAT(DecodeErrorOf(kYaml, "a\u00a0b: 1\na\u00a0b: 2"),
              testing::EndsWith("see also line 1"));
}

TEST(FileFormats, YamlAliasesAndMergesAreExpanded) {
  EXPECT_EQ(
      DecodeFile(kYaml, "a: &a {x: 1, y: &y 2}\nb:\n  x: 3\n  <<: [*a, {y: 4}]\nc: *y").value(),
      (FileValues{{"a/x", "1"}, {"a/y", "2"}, {"b/x", "3"}, {"b/y", "2"}, {"c", "2"}}));
}

TEST(FileFormats, AMistakeIsNamedWithItsLine) {
  struct Case {
    FileFormat format;
    const char* text;
    const char* message;
  };
  for (const auto& [format, text, message] : std::to_array<Case>({
           {kJson, "{\"a\": 1,\n\"a\": 2}", "line 2: 'a' is given twice; see also line 1"},
           {kJson, "{\"a\": {\"b\": 1},\n\"a/b\": 2}", "line 2: 'a/b' is given twice"},
           {kJson, "{\"a\": 1,\n}", "line 2: it is not valid JSON: unexpected '}'"},
           {kJson, "{}\n{}", "line 2: it is not valid JSON"},
           {kJson, R"([{"key": "a", "value": "true"}])", "add --format consul"},
           {kConsul, "[\n1]", "line 2: in the output of `consul kv export`"},
           {kConsul, R"([{"key": "a", "value": "YQ==", "expiration": 7}])", "and nothing else"},
           {kJson, "7", "must be a map"},
           {kYaml, "a:\n  b: 1\na:\n  c: 2", "line 3: 'a' is given twice"},
           {kYaml, "a:\n\tb: 1", "line 2: it is not YAML: it is indented with a tab"},
           {kYaml, "a: 1\n---\nb: 2", "line 3: a second document"},
           {kYaml, "a: !vault x", "line 1: a value begins with !"},
           {kYaml, "a: &a [*a]", "names no earlier value"},
           {kYaml, "a: {{ x }}", "line 1: a name must be a text"},
           {kYaml, "a: 1\nb: 'x\nc: 2\n", "line 2: it is not YAML: a quote is not closed"},
           {kYaml, "a: 1\nb:2\nc: 3\n", "line 2: it is not YAML: a name needs a colon"},
           {kYaml, "a:\n\u00a0\u00a0b: 1", "line 2: a no-break space"},
           {kYaml, "a:\n  b:\u00a01", "no-break space"},
           {kYaml, "a:\n  -\u00a0b", "no-break space"},
           {kYaml, "a: 1\u00a0# note", "no-break space"},
           {kYaml, "a: 1\nb:\u00a02\nc: 3", "no-break space"},
           {kJson, "{\"a\":\u00a01}", "no-break space"},
           {kEnv, "export\u00a0A=1", "no-break space"},
           {kYaml, "a:\n\u2003b: 1", "line 2: an em space"},
           {kYaml, "\u200ba: 1", "line 1: a zero-width space"},
           {kYaml, "a: \u201cb\u201d", "line 1: a typographic quote"},
           {kYaml, "a:\n  \u2013 b", "line 2: an en dash"},
           {kJson, "{\n\u201ca\u201d: 1}", "the line has a typographic quote"},
           {kToml, "a = \u201cb\u201d", "the line has a typographic quote"},
           {kEnv, "A=1\n\ufeffB=2", "the line has a byte order mark"},
           {kEnv, "A=1\u00a0", "line 1: a no-break space"},
           {kEnv, "export A=1 B=2", "line 1: write one NAME=VALUE in each line"},
           {kEnv, R"(A="C:\Users\new")", "line 1: in double quotes, \\n is a control character"},
           {kToml, "a = 1\na = 2", "line 2: it is not TOML"},
           {kEnv, "A=1\n\nexport A=2", "line 3: 'A' is given twice; see also line 1"},
           {kEnv, "A=1\rB=2\n", "line 1: a line ends with a bare carriage return"},
           {kEnv, "A=1\nB", "line 2: write NAME=VALUE"},
           {kEnv, "A=\"1\nB=2", "line 1: the quote is never closed"},
           {kEnv, "A=\"1\nB=\"2\"", "line 1: something follows the closing quote in line 2"},
           {kEnv, "A=\u201Cx\u201D", "typographic quote"},
       })) {
    EXPECT_THAT(DecodeErrorOf(format, text), HasSubstr(message)) << text;
  }
}

TEST(FileFormats, DeepOrExplodingInputIsRejected) {
  for (const FileFormat format : {kJson, kYaml}) {
    EXPECT_THAT(DecodeErrorOf(format, Repeated("[", 1'000'000)), HasSubstr("levels deep"));
  }
  for (const std::string& text : {Repeated("a.", 500'000) + "a = 1", Repeated("'a'.", 500'000)}) {
    EXPECT_THAT(DecodeErrorOf(kToml, "x = '''a'''' # '\n" + text),
                HasSubstr("line 2: the file is"));
  }
  EXPECT_TRUE(DecodeFile(kToml, "x = '" + Repeated("1.2 ", 1000) + "'").ok());
  std::string laughs = "k0: &k0 [x]\n";
  std::string chain = laughs;
  for (int i = 1; i < 100; ++i) {
    if (i < 40) laughs += fmt::format("k{0}: &k{0} [*k{1}, *k{1}]\n", i, i - 1);
    chain += fmt::format("k{0}: &k{0} [*k{1}]\n", i, i - 1);
  }
  EXPECT_THAT(DecodeErrorOf(kYaml, laughs), HasSubstr("more than 1000000 values"));
  EXPECT_THAT(DecodeErrorOf(kYaml, chain), HasSubstr("levels deep"));
}

std::string RandomText(base::Rng& rng, size_t pieces_max) {
  const auto pieces = std::to_array<std::string>(
      {"a",  "b", "/", "/",  "no", "010",    "-7",     "1.10",         "<<",   ".",
       "\\", "'", "#", " ",  "\"", "\n",     "\r",     "\t",           "\x7F", "$",
       "=",  ":", "é", "\1", "😀",  "\u0085", "\u2028", "\xEF\xBB\xBF", "true", "export "});
  std::string text;
  for (size_t left = rng.Below(pieces_max + 1); left > 0; --left) {
    text += pieces.at(rng.Below(pieces.size()));
  }
  return text;
}

TEST(FileFormats, WhatIsExportedIsReadBackTheSame) {
  base::Rng rng(1);
  for (int round = 0; round < 1000; ++round) {
    FileValues values;
    FileValues variables;
    for (int i = 0; i < 6; ++i) {
      const std::string value = RandomText(rng, 5);
      values[RandomText(rng, 4)] = value.empty() ? "\0"s : value;
      variables[fmt::format("V{}", i)] = value;
    }
    if (round % 100 == 0) values[Repeated(round == 0 ? "a/" : "a", 2000)] = "long";
    for (const FileFormat format : {kJson, kYaml, kToml, kConsul, kEnv, kProperties}) {
      const FileValues& given = format == kEnv ? variables : values;
      const auto file = EncodeFile(format, given);
      ASSERT_TRUE(file.ok()) << round << " " << static_cast<int>(format) << " " << file.status();
      ASSERT_EQ(DecodeFile(format, *file).value(), given) << *file;
    }
  }
}

TEST(ApplyPlan, TheBatchesCompareEachKeyOfThePrefixOnceAndTheLargestIsFirst) {
  const std::string half(kApplyBatchBytesMax / 2, 'x');
  const FileValues source = {{"b", half}, {"d", half + half + half}, {"f", half}, {"g", ""}};
  auto txns = TxnsOfPlan("/p/", PlanApply("/p/", {}, source, false), 7, true);
  std::string batches;
  for (const etcdserverpb::TxnRequest& txn : txns) {
    ASSERT_EQ(txn.compare_size(), 1);
    EXPECT_EQ(txn.compare(0).mod_revision(), 8);
    batches += fmt::format("[{}, {}):", txn.compare(0).key(), txn.compare(0).range_end());
    for (const auto& operation : txn.success()) batches += " " + operation.request_put().key();
    batches += "\n";
  }
  EXPECT_EQ(batches, "[/p/d, /p/f): /p/d\n[/p/, /p/d): /p/b\n[/p/f, /p0): /p/f /p/g\n");
}

TEST(FileFormats, AnExportIsWrittenAsPeopleWouldWriteIt) {
  const FileValues values = {{"db/port", "5432"}, {"no", "010"}};
  EXPECT_EQ(EncodeFile(kYaml, values).value(), "\"no\": \"010\"\ndb:\n  port: 5432\n");
  EXPECT_EQ(EncodeFile(kToml, values).value(), "\"no\" = \"010\"\n\n[db]\nport = 5432\n");
  EXPECT_THAT(EncodeFile(kJson, {{"k", "\xFF"}}).status().ToString(), HasSubstr("'k', because"));
  EXPECT_THAT(EncodeFile(kEnv, {{"a b", ""}}).status().ToString(), HasSubstr("variable"));
}

class DirectoryTree : public ::testing::Test {
 protected:
  DirectoryTree() {
    tree_ = root_ + "/tree";
    std::filesystem::create_directories(tree_ + "/.git");
    std::ofstream(tree_ + "/.git/config") << "token";
    std::ofstream(root_ + "/outside") << "secret";
  }

  void Link(const std::string& name, const std::string& target) const {
    std::filesystem::remove(tree_ + "/" + name);
    std::filesystem::create_symlink(target, tree_ + "/" + name);
  }
  FileValues Read() const { return ReadDirectoryTree(tree_).value(); }

  const std::string root_ = NewScratchDir();
  std::string tree_;
};

TEST_F(DirectoryTree, EachExportLeavesExactlyItsKeys) {
  base::Rng rng(1);
  int written = 0;
  for (int round = 0; round < 500; ++round) {
    FileValues values;
    for (int i = 0; i < 3; ++i) values["a" + RandomText(rng, 3)] = RandomText(rng, 5) + "\xFF\0"s;
    const FileValues before = Read();
    const absl::Status status = WriteDirectoryTree(tree_, values, /*prune=*/true).status();
    ASSERT_TRUE(status.ok() || absl::IsInvalidArgument(status)) << status;
    ASSERT_EQ(Read(), status.ok() ? values : before) << round;
    written += status.ok() ? 1 : 0;
  }
  EXPECT_GT(written, 250);
  EXPECT_TRUE(std::filesystem::exists(tree_ + "/.git/config"));
}

TEST_F(DirectoryTree, NoLinkLeadsOutside) {
  for (const char* target : {"../outside", "..", ".git/config", ".", "link", "missing"}) {
    Link("link", target);
    EXPECT_THAT(ReadDirectoryTree(tree_).status().ToString(), HasSubstr("link is a symbolic link"));
    EXPECT_FALSE(WriteDirectoryTree(tree_, {{"link/outside", "changed"}}, /*prune=*/true).ok());
  }
  EXPECT_EQ(std::filesystem::file_size(root_ + "/outside"), 6);
}

TEST_F(DirectoryTree, NoKeyLeadsOutsideOrIntoGit) {
  for (const char* key : {"../outside", "/etc/x", ".git/hooks/pre-commit", "a/.git", "..data"}) {
    EXPECT_TRUE(absl::IsInvalidArgument(WriteDirectoryTree(tree_, {{key, "x"}}, false).status()));
  }
}

TEST_F(DirectoryTree, ALinkInsideIsReadAndStaysWhileItIsRight) {
  ASSERT_TRUE(WriteDirectoryTree(tree_, {{"sites/a", "1"}}, false).ok());
  Link("enabled", "sites/a");
  EXPECT_EQ(Read(), (FileValues{{"enabled", "1"}, {"sites/a", "1"}}));
  for (const char* value : {"2", "3"}) {
    const FileValues values = {{"enabled", "2"}, {"sites/a", value}};
    EXPECT_TRUE(WriteDirectoryTree(tree_, values, false).ok());
    EXPECT_EQ(Read(), values);
    EXPECT_EQ(std::filesystem::is_symlink(tree_ + "/enabled"), value == "2"s);
  }
}

}  // namespace
}  // namespace holdfast::ctl
