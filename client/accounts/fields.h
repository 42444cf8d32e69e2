// Reads the fields of one JSON object that a person may have written. Nothing is converted and
// nothing passed over: what has two readings has none (Accounts U4). No flaw shows a value.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::internal {

// Keeps the first flaw; what is read is of no use if there is one.
class Fields {
 public:
  explicit Fields(std::string_view bytes);

  void Require(const char* name);
  // A field that is missing is empty, or false.
  std::string Text(const char* name);
  std::vector<std::string> Texts(const char* name);
  bool Flag(const char* name);
  std::optional<int64_t> Number(const char* name);  // a count, or Unix seconds
  std::string Base64Url(const char* name, size_t bytes);

  bool Has(const char* name) const { return object_.contains(name); }
  void Fault(const char* name, std::string_view what);
  // Every field that was not asked for is a flaw.
  void RefuseOthers();
  const std::string& flaw() const { return flaw_; }

 private:
  std::string Read(const std::string& text);
  const nlohmann::json* Take(const char* name, nlohmann::json::value_t type, const char* in_words);

  nlohmann::json object_ = nlohmann::json::object();
  std::vector<std::string> asked_;
  std::string flaw_;
};

}  // namespace holdfast::internal
