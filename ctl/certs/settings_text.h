// Reads and edits the text of a member's holdfastd.toml. An edit keeps all other lines as they are.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/certs/member_settings.h"

namespace holdfast::ctl {

class SettingsText {
 public:
  // Returns InvalidArgument unless `text` is TOML without tables.
  static absl::StatusOr<SettingsText> Parse(std::string text);

  const std::string& text() const { return text_; }
  std::vector<std::string> Keys() const;
  // Returns the value in TOML's notation, or an empty string if the key is not set.
  std::string Notation(const std::string& key) const;
  // Returns an empty string unless the key is set to a string.
  std::string String(const std::string& key) const;

  // Gives the key the value that it has in `other`, or removes it if `other` lacks it.
  void CopyFrom(const SettingsText& other, const std::string& key);

 private:
  struct Entry {
    std::string notation;
    std::string string;
    size_t first_line = 0;  // Counted from 0.
    size_t end_line = 0;    // The line after its last one.
  };

  std::string text_;
  std::map<std::string, Entry> entries_;
};

// Returns the settings that `certs` would write for a member that joins `all`.
SettingsText JoiningSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                             std::string_view token);

struct ModelMember {
  PlannedMember member;
  SettingsText settings;
};

struct InheritedSettings {
  SettingsText settings;
  std::vector<std::string> kept;     // The keys that have another value than `certs` writes.
  std::vector<std::string> dropped;  // The operator's settings that were not taken over.
};

// Derives the settings of a new member from those of `models`. It takes each one on which they all
// agree, unless that belongs to one machine. REQUIRES: there is a model.
InheritedSettings InheritSettings(const PlannedMember& member,
                                  const std::vector<ModelMember>& models, std::string_view token);

}  // namespace holdfast::ctl
