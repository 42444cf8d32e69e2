// Reads one JSON object of a configuration, field by field. An unknown field is an error, so that
// none is silently ignored.
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/cord.h"
#include "holdfast/entry.h"

namespace holdfast::internal {

// The type URL of an error's payload that names the field in question, such as
// `prefixes[0].policy`.
inline constexpr char kConfigPathUrl[] = "holdfast/config-path";

// Read each field once, and then call Status, which reports the first error. `path` is the path of
// the object, with a trailing dot. It is empty for the top-level object. `object` must outlive the
// reader.
class ConfigFields {
 public:
  using json = nlohmann::json;

  ConfigFields(const json& object, std::string path) : object_(object), path_(std::move(path)) {
    if (object.is_object()) return;
    status_ = absl::InvalidArgumentError(base::ToAbsl(
        fmt::format("the client's configuration: {} must be an object: {{\"field\": value}}",
                    path_.empty() ? std::string_view("it")
                                  : std::string_view(path_).substr(0, path_.size() - 1))));
    status_.SetPayload(kConfigPathUrl, CordOf(path_.substr(0, path_.size() - 1)));
  }

  // Each of these getters returns false, and leaves `*out` unchanged, if the field is missing. An
  // invalid value records an error, and also returns false.
  bool Text(const char* name, std::string* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_string()) return Fail(name, "must be a string");
    *out = value->get<std::string>();
    return true;
  }
  bool Bool(const char* name, bool* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_boolean()) return Fail(name, "must be true or false");
    *out = value->get<bool>();
    return true;
  }
  bool Number(const char* name, double* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_number()) return Fail(name, "must be a number");
    *out = value->get<double>();
    return true;
  }
  template <class Integer>
  bool Whole(const char* name, Integer* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_number_unsigned() ||
        value->get<uint64_t>() > uint64_t{std::numeric_limits<int32_t>::max()}) {
      return Fail(name, "must be a whole number, from 0 to 2147483647");
    }
    *out = static_cast<Integer>(value->get<uint64_t>());
    return true;
  }
  // Accepts values such as "250ms", "5m", "4h30m" and "inf".
  bool Duration(const char* name, absl::Duration* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    absl::Duration parsed;
    if (!value->is_string() || !base::ParseDuration(value->get<std::string>(), &parsed) ||
        parsed < absl::ZeroDuration()) {
      return Fail(name, "must be a duration, such as \"250ms\", \"5m\" or \"4h30m\"");
    }
    *out = parsed;
    return true;
  }
  // Appends the strings of a list to `*out`.
  bool Texts(const char* name, std::vector<std::string>* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_array()) return Fail(name, "must be a list of strings");
    for (const json& one : *value) {
      if (!one.is_string()) return Fail(name, "must be a list of strings");
      out->push_back(one.get<std::string>());
    }
    return true;
  }
  // Appends an Entry to `*out` for each field of an object whose values are strings.
  bool Entries(const char* name, std::vector<Entry>* out) {
    const json* const value = Find(name);
    if (value == nullptr) return false;
    if (!value->is_object()) return Fail(name, "must be an object: {\"key\": \"value\"}");
    for (const auto& [key, text] : value->items()) {
      if (!text.is_string()) return Fail(name, "must contain only strings: {\"key\": \"value\"}");
      out->push_back({.key = key, .value = text.get<std::string>()});
    }
    return true;
  }
  // Returns the raw value, or null if the field is missing. Like the getters, and unlike Has, it
  // makes `name` a known field. The reader keeps `name`, so pass a string literal.
  const json* Find(const char* name) {
    known_.push_back(name);
    if (!object_.is_object()) return nullptr;
    const auto it = object_.find(name);
    return it == object_.end() ? nullptr : &*it;
  }

  // Accepts a setting of an earlier release that has only one value left, which has no effect. Any
  // other value is an error that says `behavior`: what always happens, and what to do about it.
  void Fixed(const char* name, const json& only, std::string_view behavior) {
    const json* const value = Find(name);
    Exclude(name);
    fixed_.push_back(name);
    if (value != nullptr && *value != only)
      Fail(name, fmt::format("can only be {}, so remove it; {}", only.dump(), behavior));
  }

  bool Has(const char* name) const { return object_.is_object() && object_.contains(name); }
  // Removes `name` from the known fields, because it does not apply here. Returns true if the
  // object has it.
  bool Exclude(const char* name) {
    std::erase(known_, name);
    return Has(name);
  }

  // Records an error for the field, unless there is an earlier one. Always returns false, for the
  // convenience of the getters.
  bool Fail(std::string_view name, std::string_view why) {
    if (status_.ok()) {
      status_ = absl::InvalidArgumentError(base::ToAbsl(
          fmt::format("the client's configuration: {}{} {}", path_, base::Printable(name), why)));
      status_.SetPayload(kConfigPathUrl, CordOf(path_ + std::string(name)));
    }
    return false;
  }
  // Returns a reader for `object`, which is the value of this object's field `name`.
  ConfigFields Inner(const json& object, std::string_view name) const {
    return {object, fmt::format("{}{}.", path_, name)};
  }
  // Records the error of such an inner reader as this object's own.
  void MergeStatus(const absl::Status& status) { status_.Update(status); }
  // Returns the first error, or one for an unknown field. Call it after all fields were read.
  absl::Status Status();

 private:
  const json& object_;
  const std::string path_;
  std::vector<std::string_view> known_;
  std::vector<std::string_view> fixed_;  // Accepted, but not offered in messages.
  absl::Status status_;
};

}  // namespace holdfast::internal
