#include "server/schema/schema_compiler.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <map>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

#include "base/percent.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/schema_keys.h"
#include "server/schema/assertions.h"

namespace holdfast::server::schema {
namespace {

namespace library = valijson::constraints;
using Json = nlohmann::json;
using Pointer = Json::json_pointer;

// These have no effect on a value.
const std::vector<std::string>& Annotations() {
  static const std::vector<std::string> names = {
      "title",    "description", "default",    "examples",    "$comment",
      "readOnly", "writeOnly",   "deprecated", "definitions", "$defs"};
  return names;
}

const std::vector<std::string>& Keywords() {
  static const std::vector<std::string> names = {"type",
                                                 "enum",
                                                 "const",
                                                 "minimum",
                                                 "maximum",
                                                 "exclusiveMinimum",
                                                 "exclusiveMaximum",
                                                 "multipleOf",
                                                 "minLength",
                                                 "maxLength",
                                                 "pattern",
                                                 "minItems",
                                                 "maxItems",
                                                 "uniqueItems",
                                                 "items",
                                                 "additionalItems",
                                                 "contains",
                                                 "minProperties",
                                                 "maxProperties",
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
                                                 "else"};
  return names;
}

bool IsAllowedAtTop(const std::string& name) {
  return name == "$schema" || name == "$id" || name == protocol::kMustExistKeyword;
}

// A subschema, and the part of the document that describes it.
struct Node {
  const Json* json = nullptr;
  Pointer place;
  const Subschema* subschema = nullptr;
  std::vector<Node*> in_place = {};  // The subschemas that it applies to the same value.
  int chain = 0;                     // The longest chain of those, once that is known.

  const Json* Find(const char* keyword) const {
    return json->contains(keyword) ? &json->at(keyword) : nullptr;
  }
};

// After an error it goes on with harmless stand-ins, and keeps the first error.
class DocumentCompiler {
 public:
  DocumentCompiler(const Json& document, valijson::Schema* owner)
      : document_(document), owner_(*owner) {}

  absl::StatusOr<CompiledDocument> Run() {
    CheckTop();
    const Node& root = NodeAt(&document_, Pointer());
    for (size_t next = 0; next < nodes_.size() && status_.ok(); ++next) Build(nodes_[next]);
    for (Node& node : nodes_) MeasureChain(node, 1);
    if (!status_.ok()) return status_;
    return CompiledDocument{.root = root.subschema, .patterns = patterns_};
  }

 private:
  void Fail(const Pointer& place, std::string_view what) {
    if (!status_.ok()) return;
    status_ = absl::InvalidArgumentError(
        place.empty() ? std::string(what)
                      : fmt::format("at {}: {}", base::EscapeForMessage(place.to_string()), what));
  }
  bool Expect(bool holds, const Node& node, const char* keyword, std::string_view what) {
    if (!holds) Fail(node.place, fmt::format("{} must be {}", keyword, what));
    return holds;
  }
  void Add(const Node& node, const library::Constraint& constraint) {
    owner_.addConstraintToSubschema(constraint, node.subschema);
  }
  void Add(const Node& node, const char* keyword, const absl::StatusOr<OwnConstraint>& made) {
    if (Expect(made.ok(), node, keyword, base::Message(made.status()))) Add(node, *made);
  }
  // Adds a constraint of valijson's whose own reason would mislead or be missing.
  void AddWithReason(const Node& node, const library::Constraint& constraint, std::string reason) {
    const Subschema* const inner = owner_.createSubschema();
    owner_.addConstraintToSubschema(constraint, inner);
    Add(node, OwnConstraint(std::move(reason),
                            [inner](const Value& value) { return Fits(*inner, value); }));
  }

  void CheckTop();
  void CheckKeywords(const Json& json, const Pointer& place);
  Node& NodeAt(const Json* json, Pointer place);
  const Subschema* Below(const Node& node, const char* keyword);
  const Subschema* InPlace(Node& node, const Json& json, const Pointer& place);
  void MeasureChain(Node& node, int depth);
  std::optional<uint64_t> Count(const Node& node, const char* keyword);
  const Json& Members(const Node& node, const char* keyword);
  std::vector<std::string> Names(const Node& node, const char* keyword, const Json& list);
  Matcher Pattern(const Node& node, const char* keyword, const std::string& pattern);

  void Build(Node& node);
  void AddScalarKeywords(const Node& node);
  void AddSizes(const Node& node);
  void AddItems(const Node& node);
  void AddProperties(const Node& node);
  void AddNames(Node& node);
  void AddCombinations(Node& node);

  const Json& document_;
  valijson::Schema& owner_;
  const Json anything_ = true;
  const Json no_members_ = Json::object();
  std::deque<Node> nodes_;
  std::map<const Json*, Node*> by_json_;
  int patterns_ = 0;
  absl::Status status_;
};

void DocumentCompiler::CheckTop() {
  if (!document_.is_object()) return;
  if (const auto draft = document_.find("$schema");
      draft != document_.end() && !draft->dump().contains("json-schema.org/draft-07/")) {
    Fail(Pointer(), "$schema names another draft than draft 7, which is the supported one");
  }
  if (const auto flag = document_.find(protocol::kMustExistKeyword);
      flag != document_.end() && !flag->is_boolean()) {
    Fail(Pointer(), fmt::format("{} must be true or false", protocol::kMustExistKeyword));
  }
}

void DocumentCompiler::CheckKeywords(const Json& json, const Pointer& place) {
  if (json.is_boolean()) return;
  if (!json.is_object()) return Fail(place, "a schema must be an object, true or false");
  for (const auto& [name, argument] : json.items()) {
    if (name == "definitions" || name == "$defs") {
      if (!argument.is_object()) return Fail(place, name + " must be an object");
      for (const auto& [label, one] : argument.items()) NodeAt(&one, place / name / label);
    }
    if (name == "$ref" || std::ranges::contains(Annotations(), name) ||
        (place.empty() && IsAllowedAtTop(name))) {
      continue;
    }
    if (!std::ranges::contains(Keywords(), name)) {
      const std::string_view meant = base::ClosestMatch(name, Keywords());
      return Fail(place,
                  fmt::format("the keyword '{}' is not supported{}{}", base::EscapeForMessage(name),
                              meant.empty() ? "" : "; the closest one is ", meant));
    }
    if (json.contains("$ref"))
      return Fail(place, name + " would be ignored beside $ref: combine them with allOf");
  }
}

// Follows references, so that they cost nothing when a value is checked.
Node& DocumentCompiler::NodeAt(const Json* json, Pointer place) {
  for (int hops = 0; json->contains("$ref") && status_.ok(); ++hops) {
    // No value meets this node, but its other keywords and its definitions have to be checked.
    if (!by_json_.contains(json))
      by_json_[json] = &nodes_.emplace_back(json, place, owner_.createSubschema());
    const Json& reference = json->at("$ref");
    const std::string target = reference.is_string() ? reference.get<std::string>() : "";
    if (hops == kSchemaChainMax) {
      Fail(place, fmt::format("more than {} references follow each other", kSchemaChainMax));
    } else if (target != "#" && !target.starts_with("#/")) {
      Fail(place, "$ref must point into this schema, as in #/definitions/port");
    } else {
      try {
        Pointer next(base::PercentDecoded(target.substr(1)));
        json = &document_.at(next);
        place = std::move(next);
      } catch (const Json::exception&) {
        Fail(place, fmt::format("$ref points to {}, which the schema does not have",
                                base::EscapeForMessage(target)));
      }
    }
  }
  Node*& node = by_json_[json];
  if (node == nullptr)
    node = &nodes_.emplace_back(json, std::move(place), owner_.createSubschema());
  return *node;
}

// A keyword that is absent allows anything.
const Subschema* DocumentCompiler::Below(const Node& node, const char* keyword) {
  const Json* const json = node.Find(keyword);
  return NodeAt(json != nullptr ? json : &anything_, node.place / keyword).subschema;
}

const Subschema* DocumentCompiler::InPlace(Node& node, const Json& json, const Pointer& place) {
  return node.in_place.emplace_back(&NodeAt(&json, place))->subschema;
}

void DocumentCompiler::MeasureChain(Node& node, int depth) {
  if (node.chain == 0 && depth <= kSchemaChainMax) {
    int chain = 1;
    for (Node* const next : node.in_place) {
      if (status_.ok()) MeasureChain(*next, depth + 1);
      chain = std::max(chain, next->chain + 1);
    }
    node.chain = chain;
  }
  if (depth <= kSchemaChainMax && node.chain <= kSchemaChainMax) return;
  Fail(node.place, fmt::format("it refers to itself, or more than {} subschemas in a row apply to "
                               "the same value",
                               kSchemaChainMax));
}

std::optional<uint64_t> DocumentCompiler::Count(const Node& node, const char* keyword) {
  const Json* const count = node.Find(keyword);
  if (count == nullptr) return std::nullopt;
  const bool is_count = count->is_number() && *count >= 0 && *count <= INT64_MAX / 2 &&
                        *count == count->get<uint64_t>();
  if (!Expect(is_count, node, keyword, "an integer of at least 0")) return std::nullopt;
  return count->get<uint64_t>();
}

// valijson would cut a name at a zero byte.
bool IsUsableName(const std::string& name) { return !name.contains('\0'); }

const Json& DocumentCompiler::Members(const Node& node, const char* keyword) {
  const Json* const members = node.Find(keyword);
  if (members == nullptr) return no_members_;
  const bool is_usable =
      members->is_object() &&
      std::ranges::all_of(members->get_ref<const Json::object_t&>() | std::views::keys,
                          IsUsableName);
  return Expect(is_usable, node, keyword, "an object whose names have no \\u0000") ? *members
                                                                                   : no_members_;
}

std::vector<std::string> DocumentCompiler::Names(const Node& node, const char* keyword,
                                                 const Json& list) {
  const auto is_name = [](const Json& one) {
    return one.is_string() && IsUsableName(one.get<std::string>());
  };
  if (!Expect(list.is_array() && std::ranges::all_of(list, is_name), node, keyword,
              "a list of names without \\u0000")) {
    return {};
  }
  return list.get<std::vector<std::string>>();
}

Matcher DocumentCompiler::Pattern(const Node& node, const char* keyword,
                                  const std::string& pattern) {
  if (++patterns_ > kPatternsMax)
    Fail(node.place, fmt::format("a schema can have at most {} patterns", kPatternsMax));
  if (!status_.ok()) return nullptr;
  const absl::StatusOr<Matcher> matcher = CompilePattern(pattern);
  Expect(matcher.ok(), node, keyword, base::EscapeForMessage(base::Message(matcher.status())));
  return matcher.value_or(nullptr);
}

size_t StepsOfLookup(const std::string& name) {
  constexpr size_t kStepsPerName = 8;
  return kStepsPerName + name.size() / 8;
}

// Returns the steps for the names that valijson looks up in each object.
size_t StepsOfLookups(const Node& node) {
  const auto steps_of_list = [](const Json& list) {
    size_t steps = 0;
    for (const Json& name : list)
      steps += name.is_string() ? StepsOfLookup(name.get_ref<const std::string&>()) : 0;
    return steps;
  };
  size_t steps = node.json->contains("required") ? steps_of_list(node.json->at("required")) : 0;
  if (!node.json->contains("dependencies")) return steps;
  for (const auto& [name, one] : node.json->at("dependencies").items())
    steps += StepsOfLookup(name) + (one.is_array() ? steps_of_list(one) : 0);
  return steps;
}

void DocumentCompiler::Build(Node& node) {
  CheckKeywords(*node.json, node.place);
  if (!status_.ok()) return;
  Add(node, Meter(StepsOfLookups(node)));
  if (*node.json == false)
    Add(node, OwnConstraint("it is not allowed", [](const Value& /*value*/) { return false; }));
  AddScalarKeywords(node);
  AddSizes(node);
  AddNames(node);
  AddItems(node);
  AddProperties(node);
  AddCombinations(node);
}

void DocumentCompiler::AddScalarKeywords(const Node& node) {
  if (const Json* const types = node.Find("type")) Add(node, "type", TypeIs(*types));
  if (const Json* const values = node.Find("enum")) Add(node, "enum", IsOneOf(*values));
  if (const Json* const value = node.Find("const"))
    Add(node, "const", IsOneOf(Json::array_t(1, *value)));
  for (const char* keyword : {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"}) {
    if (const Json* const bound = node.Find(keyword))
      Add(node, keyword, NumberIsWithin(keyword, *bound));
  }
  if (const Json* const unit = node.Find("multipleOf"))
    Add(node, "multipleOf", IsMultipleOf(*unit));
  if (const auto least = Count(node, "minLength")) Add(node, LengthIsWithin(true, *least));
  if (const auto most = Count(node, "maxLength")) Add(node, LengthIsWithin(false, *most));
  const Json* const pattern = node.Find("pattern");
  if (pattern == nullptr || !Expect(pattern->is_string(), node, "pattern", "a string")) return;
  const auto& text = pattern->get_ref<const std::string&>();
  Add(node, OwnConstraint("it must match the pattern " + text,
                          [matches = Pattern(node, "pattern", text)](const Value& value) {
                            return !value.isString() || matches(value.getString());
                          }));
}

void DocumentCompiler::AddSizes(const Node& node) {
  const auto add = [&]<class Limit>(const char* keyword, void (Limit::*set)(uint64_t)) {
    const std::optional<uint64_t> count = Count(node, keyword);
    if (!count.has_value()) return;
    Limit limit;
    (limit.*set)(*count);
    Add(node, limit);
  };
  add("minItems", &library::MinItemsConstraint::setMinItems);
  add("maxItems", &library::MaxItemsConstraint::setMaxItems);
  add("minProperties", &library::MinPropertiesConstraint::setMinProperties);
  add("maxProperties", &library::MaxPropertiesConstraint::setMaxProperties);
}

void DocumentCompiler::AddItems(const Node& node) {
  const Json* const items = node.Find("items");
  if (items != nullptr && items->is_array()) {
    library::LinearItemsConstraint each;
    for (size_t i = 0; i < items->size(); ++i)
      each.addItemSubschema(NodeAt(&items->at(i), node.place / "items" / i).subschema);
    each.setAdditionalItemsSubschema(Below(node, "additionalItems"));
    Add(node, each);
  } else if (items != nullptr) {
    library::SingularItemsConstraint all;
    all.setItemsSubschema(Below(node, "items"));
    Add(node, all);
  }
  if (node.Find("contains") != nullptr) {
    library::ContainsConstraint contains;
    contains.setSubschema(Below(node, "contains"));
    AddWithReason(node, contains, "none of its items fits the schema under contains");
  }
  const Json* const unique = node.Find("uniqueItems");
  if (unique != nullptr && Expect(unique->is_boolean(), node, "uniqueItems", "true or false") &&
      unique->get<bool>()) {
    Add(node, ItemsAreUnique());
  }
}

// valijson would look up every name of the schema in each object, however small that is, and would
// match the patterns with std::regex.
void DocumentCompiler::AddProperties(const Node& node) {
  constexpr const char* kKeyword = "patternProperties";
  if (node.Find("properties") == nullptr && node.Find(kKeyword) == nullptr &&
      node.Find("additionalProperties") == nullptr) {
    return;
  }
  std::map<std::string, const Subschema*> named;
  for (const auto& [name, one] : Members(node, "properties").items())
    named.emplace(name, NodeAt(&one, node.place / "properties" / name).subschema);
  std::vector<std::pair<Matcher, const Subschema*>> patterns;
  for (const auto& [pattern, one] : Members(node, kKeyword).items()) {
    patterns.emplace_back(Pattern(node, kKeyword, pattern),
                          NodeAt(&one, node.place / kKeyword / pattern).subschema);
  }
  Add(node, OwnConstraint([patterns, named, additional = Below(node, "additionalProperties")](
                              const Value& value, const OwnConstraint::Place& place,
                              valijson::ValidationResults* errors) {
        const auto fits = [&](const std::string& name, const Value& member) {
          Spend(StepsOfLookup(name));
          const auto own = named.find(name);
          bool is_known = own != named.end();
          if (is_known && !MemberFits(*own->second, name, member, place, errors)) return false;
          for (const auto& [matches, subschema] : patterns) {
            if (!matches(name)) continue;
            if (!MemberFits(*subschema, name, member, place, errors)) return false;
            is_known = true;
          }
          return is_known || MemberFits(*additional, name, member, place, errors);
        };
        return !value.isObject() || value.applyToObject(fits);
      }));
}

void DocumentCompiler::AddNames(Node& node) {
  if (const Json* const list = node.Find("required")) {
    library::RequiredConstraint required;
    for (const std::string& name : Names(node, "required", *list))
      required.addRequiredProperty(name);
    Add(node, required);
  }
  if (node.Find("dependencies") != nullptr) {
    library::DependenciesConstraint dependencies;
    for (const auto& [name, one] : Members(node, "dependencies").items()) {
      if (one.is_array()) {
        dependencies.addPropertyDependencies(name, Names(node, "dependencies", one));
      } else {
        dependencies.addSchemaDependency(name,
                                         InPlace(node, one, node.place / "dependencies" / name));
      }
    }
    Add(node, dependencies);
  }
  if (node.Find("propertyNames") == nullptr) return;
  // valijson would not say which name it is.
  Add(node, OwnConstraint([names = Below(node, "propertyNames")](
                              const Value& value, const OwnConstraint::Place& place,
                              valijson::ValidationResults* errors) {
        const auto fits = [&](const std::string& name, const Value& /*member*/) {
          Spend(name.size() / 8);
          const Json text = name;
          if (Fits(*names, valijson::adapters::NlohmannJsonAdapter(text))) return true;
          if (errors != nullptr)
            errors->pushError(place, "propertyNames does not allow the name '" + name + "'");
          return false;
        };
        return !value.isObject() || value.applyToObject(fits);
      }));
}

void DocumentCompiler::AddCombinations(Node& node) {
  const auto fill = [&](const char* keyword, auto& combination) {
    const Json* const list = node.Find(keyword);
    if (list == nullptr ||
        !Expect(list->is_array() && !list->empty(), node, keyword, "a list of schemas")) {
      return false;
    }
    for (size_t i = 0; i < list->size(); ++i)
      combination.addSubschema(InPlace(node, list->at(i), node.place / keyword / i));
    return true;
  };
  const auto in_place = [&](const char* keyword) {
    const Json* const json = node.Find(keyword);
    return json != nullptr ? InPlace(node, *json, node.place / keyword) : nullptr;
  };
  if (library::AllOfConstraint all; fill("allOf", all)) Add(node, all);
  if (library::AnyOfConstraint any; fill("anyOf", any))
    AddWithReason(node, any, "it fits none of the schemas under anyOf");
  if (library::OneOfConstraint one; fill("oneOf", one))
    AddWithReason(node, one, "it must fit exactly one of the schemas under oneOf");
  if (const Subschema* const negated = in_place("not")) {
    library::NotConstraint negation;
    negation.setSubschema(negated);
    AddWithReason(node, negation, "it must not fit the schema under not");
  }
  library::ConditionalConstraint conditional;
  conditional.setIfSubschema(in_place("if"));
  conditional.setThenSubschema(in_place("then"));
  conditional.setElseSubschema(in_place("else"));
  if (conditional.getIfSubschema() != nullptr) Add(node, conditional);
}

}  // namespace

absl::StatusOr<CompiledDocument> CompileDocument(const nlohmann::json& document,
                                                 valijson::Schema* owner) {
  return DocumentCompiler(document, owner).Run();
}

}  // namespace holdfast::server::schema
