#include "ctl/certs/settings_text.h"

#include <toml++/toml.h>

#include <algorithm>
#include <ranges>
#include <set>
#include <sstream>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

// These say who a member is, or how it was started once.
bool BelongsToOneMember(std::string_view key) {
  return key == "name" || key == "advertise-client-urls" || key.starts_with("initial-") ||
         key == "root-password-file" || key == "force-new-cluster";
}

bool NamesHostOf(const ModelMember& model, const std::string& key) {
  const std::string notation = model.settings.Notation(key);
  return std::ranges::any_of(model.member.hosts, [&notation](const std::string& host) {
    return notation.contains("//" + host + ":") || notation.contains("[" + host + "]:");
  });
}

}  // namespace

absl::StatusOr<SettingsText> SettingsText::Parse(std::string text) {
  toml::table table;
  try {
    table = toml::parse(text);
  } catch (const toml::parse_error& error) {
    return absl::InvalidArgumentError(fmt::format("line {}: {}", error.source().begin.line,
                                                  base::EscapeForMessage(error.description())));
  }
  SettingsText parsed;
  for (const auto& [key, node] : table) {
    if (node.is_table() || node.is_array_of_tables()) {
      return absl::InvalidArgumentError(
          fmt::format("line {}: the settings have no tables", key.source().begin.line));
    }
    std::ostringstream notation;
    notation << toml::toml_formatter(node, toml::format_flags::allow_unicode_strings);
    parsed.entries_[std::string(key.str())] = {.notation = notation.str(),
                                               .string = node.value_or(std::string()),
                                               .first_line = key.source().begin.line - 1,
                                               .end_line = node.source().end.line};
  }
  parsed.text_ = std::move(text);
  return parsed;
}

std::vector<std::string> SettingsText::Keys() const {
  return entries_ | std::views::keys | std::ranges::to<std::vector>();
}

std::string SettingsText::Notation(const std::string& key) const {
  return entries_.contains(key) ? entries_.at(key).notation : "";
}

std::string SettingsText::String(const std::string& key) const {
  return entries_.contains(key) ? entries_.at(key).string : "";
}

void SettingsText::CopyFrom(const SettingsText& other, const std::string& key) {
  const std::string notation = other.Notation(key);
  if (notation == Notation(key)) return;
  std::vector<std::string> lines = absl::StrSplit(text_, '\n');
  if (!lines.back().empty()) lines.emplace_back();
  const auto line = [&lines](size_t number) {
    return lines.begin() + static_cast<std::ptrdiff_t>(number);
  };
  auto place = lines.end() - 1;
  if (const auto old = entries_.find(key); old != entries_.end()) {
    place = lines.erase(line(old->second.first_line), line(old->second.end_line));
  } else if (const auto before = entries_.lower_bound(key); before != entries_.begin()) {
    // The neighbor in the alphabet is a related setting, as initial-cluster is for its state.
    place = line(std::prev(before)->second.end_line);
  }
  if (!notation.empty()) lines.insert(place, fmt::format("{} = {}", key, notation));
  absl::StatusOr<SettingsText> edited = Parse(fmt::format("{}", fmt::join(lines, "\n")));
  CHECK(edited.ok());
  *this = *std::move(edited);
}

SettingsText JoiningSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                             std::string_view token) {
  absl::StatusOr<SettingsText> settings =
      SettingsText::Parse(MemberSettings(member, all, token, /*joins=*/true));
  CHECK(settings.ok());
  return *std::move(settings);
}

InheritedSettings InheritSettings(const PlannedMember& member,
                                  const std::vector<ModelMember>& models, std::string_view token) {
  const SettingsText& first = models.front().settings;
  const SettingsText own = JoiningSettings(member, {member}, token);
  std::set<std::string> keys(std::from_range, own.Keys());
  std::set<std::string> edited;  // By the operator, in at least one model.
  for (const ModelMember& model : models) {
    const SettingsText written = JoiningSettings(model.member, {model.member}, token);
    keys.insert_range(model.settings.Keys());
    edited.insert_range(keys | std::views::filter([&](const std::string& key) {
                          return model.settings.Notation(key) != written.Notation(key);
                        }));
  }
  InheritedSettings result = {.settings = first, .kept = {}, .dropped = {}};
  for (const std::string& key : keys) {
    const auto fits = [&](const ModelMember& model) {
      return model.settings.Notation(key) == first.Notation(key) && !NamesHostOf(model, key);
    };
    const bool is_operators = edited.contains(key) && !BelongsToOneMember(key);
    const bool is_kept = is_operators && std::ranges::all_of(models, fits);
    if (is_operators) (is_kept ? result.kept : result.dropped).push_back(key);
    if (!is_kept) result.settings.CopyFrom(own, key);
  }
  return result;
}

}  // namespace holdfast::ctl
