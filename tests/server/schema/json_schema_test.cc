// Tests what a JSON Schema accepts, what it says otherwise, and its limits.
#include "server/schema/json_schema.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <map>
#include <string>
#include <vector>

#include <nlohmann/json.hpp>

#include "base/rng.h"
#include "protocol/schema_keys.h"
#include "tests/seed.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;

constexpr const char* kFits = "fits";

// Returns kFits, why the value does not fit, or why the schema is refused.
std::string Verdict(const std::string& schema, const std::string& value, int64_t* steps = nullptr) {
  const auto compiled = JsonSchema::Compile(schema);
  if (!compiled.ok()) return "refused: " + std::string(compiled.status().message());
  StepBudget budget = StepBudget::ForBytes(value.size());
  const std::optional<std::string> reason = (*compiled)->Check(value, &budget);
  if (steps != nullptr) *steps = budget.spent();
  return reason.value_or(kFits);
}

std::string Repeated(const std::string& text, size_t times) {
  std::string all;
  for (size_t i = 0; i < times; ++i) all += text;
  return all;
}

struct SchemaCase {
  std::string schema;
  std::string value;
  std::string verdict;
};

void ExpectVerdicts(const std::vector<SchemaCase>& cases) {
  for (const SchemaCase& one : cases)
    EXPECT_EQ(Verdict(one.schema, one.value), one.verdict) << one.schema << " and " << one.value;
}

TEST(JsonSchema, NumbersAreExact) {
  const std::string range = R"({"type": "integer", "minimum": 1, "maximum": 9007199254740992})";
  ExpectVerdicts({
      {range, "2500\n", kFits},
      {range, "2,500", "it must be an integer"},
      {range, "007", "it must be an integer"},
      {range, "", "it must be an integer"},
      {range, "1.0", "it must be an integer"},
      {range, "\"5\"", "it must be an integer"},
      {range, std::string("5\0x", 3), "it must be an integer"},
      {range,
       "\xEF\xBB\xBF"
       "5",
       "it begins with a byte order mark"},
      {range, "0", "it must be at least 1"},
      {range, "9007199254740993", "it must be at most 9007199254740992"},
      {R"({"maximum": 10})", "18446744073709551615", "it must be at most 10"},
      {R"({"exclusiveMinimum": 0})", "-0.0", "it must be above 0"},
      {R"({"multipleOf": 2})", "2.5", "it must be a multiple of 2"},
      {R"({"multipleOf": 0.01})", "19.99", kFits},
      {R"({"multipleOf": 0.01})", "1e-20", "it must be a multiple of 0.01"},
      {R"({"multipleOf": 3})", "-9223372036854775806", kFits},
      {R"({"const": 9007199254740992})", "9007199254740993", "it must be 9007199254740992"},
      {R"({"enum": [1, [true]]})", "1.0", kFits},
      {R"({"enum": [1, [true]]})", "[1]", "it must be one of 1, [true]"},
  });
}

TEST(JsonSchema, OnlyTheTypeStringMeansPlainText) {
  const std::string words = R"({"type": "string", "enum": ["fast", "slow"]})";
  ExpectVerdicts({
      {words, "fast", kFits},
      {words, "\"fast\"", R"(it must be one of "fast", "slow")"},
      {words, "\xFF", "it is not text in UTF-8"},
      {R"({"type": ["string"]})", "\"fast\"", kFits},
      {R"({"type": "string", "maxLength": 2})", "\xC3\xA4\xC3\xB6", kFits},
      {R"({"type": "string", "maxLength": 2})", std::string("a\0bc", 4),
       "its length must be at most 2"},
      {R"({"mustExist": true})", "\xFF", kFits},
      {"{}", R"({"a": 1, "a": 2})", "a appears twice: first on line 1"},
  });
  EXPECT_THAT(Verdict("{}", "{\n\"secret"),
              ::testing::AllOf(HasSubstr("line 2: it is not valid JSON"),
                               ::testing::Not(HasSubstr("secret"))));
}

TEST(JsonSchema, TheReasonNamesThePlace) {
  const std::string routes =
      R"({"items": {"$ref": "#/$defs/route"}, "maxItems": 2, "$defs": {"route": {
      "required": ["port"], "additionalProperties": false,
      "properties": {"port": {"anyOf": [{"type": "integer"}, {"const": "any"}]}},
      "patternProperties": {"^x-": {"items": {"pattern": "^[a-z]+$"}}}}}})";
  ExpectVerdicts({
      {routes, R"([{"port": 1, "x-tags": ["a"]}, {"port": "any"}])", kFits},
      {routes, "[1, 2, 3]", "array should contain no more than 2 elements"},
      {routes, R"([{"port": 1}, {}])", "at /1: missing required property 'port'"},
      {routes, R"([{"port": "80"}])", "at /0/port: it fits none of the schemas under anyOf"},
      {routes, R"([{"port": 1, "prot\u001b": 1}])", R"(at /0/prot\x1b: it is not allowed)"},
      {routes, R"([{"port": 1, "x-tags": ["a", "B"]}])",
       "at /0/x-tags/1: it must match the pattern ^[a-z]+$"},
      {R"({"uniqueItems": true})", R"([{"a": 1, "b": 2}, 0, false, {"b": 2.0, "a": 1}])",
       "its item 3 repeats an earlier one"},
      {R"({"propertyNames": {"maxLength": 1}})", R"({"a": 1, "bc": 2})",
       "propertyNames does not allow the name 'bc'"},
      {R"({"if": {"required": ["tls"]}, "then": {"properties": {"port": {"const": 443}}}})",
       R"({"tls": 1, "port": 80})", "at /port: it must be 443"},
      {R"({"items": [{}, {}], "additionalItems": false})", "[1, 2, 3]", "at /2: it is not allowed"},
      {R"({"dependencies": {"a": ["b"]}})", R"({"a": 1})", "missing dependency 'b'"},
      {R"({"contains": {"const": 1}})", "[2]", "none of its items fits the schema under contains"},
      {R"({"oneOf": [{}, {}]})", "1", "it must fit exactly one of the schemas under oneOf"},
      {R"({"not": {}})", "1", "it must not fit the schema under not"},
  });
}

TEST(JsonSchema, WhatWouldBeIgnoredIsRefused) {
  const std::map<std::string, std::string> errors = {
      {R"({"maxitems": 2})",
       "the keyword 'maxitems' is not supported; the closest one is maxItems"},
      {R"({"items": {"format": "email"}})", "at /items: the keyword 'format' is not supported"},
      {R"({"definitions": {"unused": {"prefixItems": []}}})",
       "at /definitions/unused: the keyword"},
      {R"({"items": {"mustExist": true}})", "'mustExist' is not supported"},
      {R"({"$schema": "https://json-schema.org/draft/2020-12/schema"})", "another draft"},
      {R"({"$ref": "#/$defs/a", "maximum": 1, "$defs": {"a": {}}})",
       "would be ignored beside $ref"},
      {R"({"$ref": "other.json#/a"})", "$ref must point into this schema"},
      {R"({"$ref": "#/missing"})", "which the schema does not have"},
      {R"({"$ref": "#"})", "references follow each other"},
      {R"({"allOf": [{"not": {"$ref": "#"}}]})", "it refers to itself"},
      {R"({"maxItems": "2"})", "maxItems must be an integer of at least 0"},
      {R"({"maxItems": 2.5})", "maxItems must be an integer of at least 0"},
      {R"({"required": true})", "required must be a list of names"},
      {R"({"required": ["a\u0000b"]})", "required must be a list of names"},
      {R"({"exclusiveMinimum": true})", "exclusiveMinimum must be a number"},
      {R"({"type": "int"})", "type must be one or more of"},
      {R"x({"pattern": "(?=a)"})x", "pattern must be in RE2's syntax"},
      {R"x({"pattern": "(\\p{L}{30}){30}"})x", "too large"},
      {"[]", "a schema must be an object, true or false"},
      {Repeated(R"({"not": )", kSchemaChainMax) + "{}" + Repeated("}", kSchemaChainMax),
       "in a row"},
      {Repeated(" ", protocol::kSchemaBytesMax) + "{}", "larger than 256 KiB"},
  };
  for (const auto& [schema, error] : errors)
    EXPECT_THAT(Verdict(schema, "1"), ::testing::AllOf(HasSubstr("refused: "), HasSubstr(error)));
}

TEST(JsonSchema, TheDeepestValueUnderTheLongestChainFitsTheStack) {
  const size_t links = kSchemaChainMax - 1;
  const std::string schema =
      Repeated(R"({"anyOf": [)", links) + R"({"items": {"$ref": "#"}})" + Repeated("]}", links);
  const auto nested = [](size_t depth) { return Repeated("[", depth) + Repeated("]", depth); };
  EXPECT_EQ(Verdict(schema, nested(protocol::kSchemaDepthMax)), kFits);
  EXPECT_EQ(Verdict(schema, nested(500'000)), "it is nested more than 64 levels deep");
}

TEST(JsonSchema, TheWorkGrowsWithTheValue) {
  const auto numbers = [](size_t count) {
    std::string list = "[0";
    for (size_t i = 1; i < count; ++i) list += fmt::format(",{}", 1'000'000 + i);
    return list + "]";
  };
  int64_t small = 0;
  int64_t large = 0;
  const std::string unique = R"({"uniqueItems": true, "items": {"type": "integer"}})";
  EXPECT_EQ(Verdict(unique, numbers(18'000), &small), kFits);
  EXPECT_EQ(Verdict(unique, numbers(180'000), &large), kFits);
  EXPECT_LT(large, 11 * small);
  // Each of these would overflow the stack of a matcher that backtracks, or keep it busy for good.
  const std::string text = Repeated("a", 1'500'000);
  EXPECT_EQ(Verdict(R"x({"type": "string", "pattern": "^(a|b)*$"})x", text), kFits);
  EXPECT_THAT(Verdict(R"x({"type": "string", "pattern": "^(a+)+$"})x", text + "!"),
              HasSubstr("match"));
  EXPECT_EQ(Verdict(R"({"items": {"type": "string"}})", numbers(180'000), &large),
            "at /0: it must be a string");
}

TEST(JsonSchema, ACheckThatWouldNotEndIsRefused) {
  const std::string doubles = R"({"allOf": [{"items": {"$ref": "#"}}, {"items": {"$ref": "#"}}]})";
  EXPECT_THAT(Verdict(doubles, Repeated("[", 60) + Repeated("]", 60)), HasSubstr("more work"));
}

TEST(JsonSchema, ALongNameIsNotChargedForEachItemBelowIt) {
  const std::string long_name =
      fmt::format(R"({{"{}": [{}0]}})", Repeated("n", 700'000), Repeated("0,", 350'000));
  EXPECT_EQ(Verdict(R"({"additionalProperties": {"items": {}}})", long_name), kFits);
}

TEST(JsonSchema, PropertiesThatAValueLacksCostNothing) {
  const auto steps_with = [](int properties) {
    nlohmann::json schema;
    for (int i = 0; i < properties; ++i)
      schema["properties"][fmt::format("p{}", i)]["type"] = "integer";
    int64_t steps = 0;
    EXPECT_EQ(Verdict(schema.dump(), R"({"p1": "text"})"), "at /p1: it must be an integer");
    EXPECT_EQ(Verdict(schema.dump(), R"({"p1": 1})", &steps), kFits);
    return steps;
  };
  EXPECT_EQ(steps_with(7000), steps_with(7));
}

nlohmann::json RandomJson(base::Rng& rng, int depth) {
  static const std::vector<std::string> words = {"type",
                                                 "enum",
                                                 "const",
                                                 "minimum",
                                                 "multipleOf",
                                                 "maxLength",
                                                 "pattern",
                                                 "maxItems",
                                                 "uniqueItems",
                                                 "items",
                                                 "additionalItems",
                                                 "contains",
                                                 "required",
                                                 "properties",
                                                 "patternProperties",
                                                 "additionalProperties",
                                                 "propertyNames",
                                                 "dependencies",
                                                 "allOf",
                                                 "anyOf",
                                                 "oneOf",
                                                 "not",
                                                 "if",
                                                 "then",
                                                 "else",
                                                 "$ref",
                                                 "definitions",
                                                 "#",
                                                 "#/items",
                                                 "#/not/0",
                                                 "string",
                                                 "integer",
                                                 "array",
                                                 "",
                                                 "("};
  const auto word = [&rng] { return words[rng.Below(words.size())]; };
  const uint64_t kind = rng.Below(depth > 0 ? 9 : 4);
  if (kind == 0) return word();
  if (kind == 1) return rng.Below(2) == 0;
  if (kind == 2) return static_cast<int64_t>(rng.Below(5)) - 1;
  if (kind == 3) return nlohmann::json::array({0.5, 1e300, UINT64_MAX, nullptr})[rng.Below(4)];
  nlohmann::json parts = kind == 4 ? nlohmann::json::array() : nlohmann::json::object();
  for (uint64_t count = rng.Below(3); count > 0; --count)
    (kind == 4 ? parts.emplace_back() : parts[word()]) = RandomJson(rng, depth - 1);
  return parts;
}

TEST(JsonSchema, AValueFitsEitherARandomSchemaOrItsNegation) {
  base::Rng rng(TestSeed());
  int compiled = 0;
  for (int round = 0; round < 20'000; ++round) {
    const std::string text = RandomJson(rng, 3).dump();
    const auto schema = JsonSchema::Compile(text);
    if (!schema.ok() || text.contains("$ref")) continue;
    const auto negation = JsonSchema::Compile(fmt::format(R"({{"not": {}}})", text));
    ASSERT_TRUE(negation.ok()) << text;
    const std::string value = RandomJson(rng, 2).dump();
    StepBudget budget = StepBudget::ForBytes(0);
    EXPECT_NE((*schema)->CheckJson(value, &budget).has_value(),
              (*negation)->CheckJson(value, &budget).has_value())
        << text << " and " << value;
    ++compiled;
  }
  EXPECT_GT(compiled, 1000);
}

// To run it, set JSON_SCHEMA_TEST_SUITE to the directory tests/draft7 of the project
// json-schema-org/JSON-Schema-Test-Suite, and pass --gtest_also_run_disabled_tests.
TEST(JsonSchema, DISABLED_ThePublicTestSuiteHasNoInvalidValueThatFits) {
  const char* const directory = std::getenv("JSON_SCHEMA_TEST_SUITE");
  ASSERT_NE(directory, nullptr);
  std::map<std::string, int> outcomes;
  for (const auto& file : std::filesystem::directory_iterator(directory)) {
    if (file.path().extension() != ".json") continue;
    for (const nlohmann::json& group : nlohmann::json::parse(std::ifstream(file.path()))) {
      const auto schema = JsonSchema::Compile(group["schema"].dump());
      for (const nlohmann::json& test : group["tests"]) {
        if (!schema.ok()) {
          ++outcomes["the schema is refused, in " + file.path().filename().string()];
          continue;
        }
        StepBudget budget = StepBudget::ForBytes(0);
        const bool fits = !(*schema)->CheckJson(test["data"].dump(), &budget).has_value();
        EXPECT_TRUE(test["valid"] == true || !fits) << group["description"] << test["description"];
        ++outcomes[test["valid"] == fits ? "passed" : "failed: " + test["description"].dump()];
      }
    }
  }
  for (const auto& [outcome, cases] : outcomes) std::cout << cases << " " << outcome << "\n";
  EXPECT_GT(outcomes["passed"], 0);
}

}  // namespace
}  // namespace holdfast::server
