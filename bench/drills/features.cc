#include "bench/drills/features.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdio>
#include <cstdlib>

#include <nlohmann/json.hpp>

namespace holdfast::bench {
namespace {

constexpr std::string_view kPoisonMark = "poison-";  // begins the id, for the drill's own counting
constexpr std::string_view kFileStart = R"({"id":")";

}  // namespace

int Features::Score(int request) const {
  int score = 0;
  for (const int weight : weights) {
    if (weight == 0) {
      std::fprintf(stderr, "feature of weight 0 in %s\n", id.c_str());
      std::abort();
    }
    score += request / weight;
  }
  return score;
}

absl::StatusOr<Features> ParseFeatures(std::string_view file) {
  Features features;
  try {
    const nlohmann::json json = nlohmann::json::parse(file);
    features.id = json.at("id");
    for (const nlohmann::json& one : json.at("features"))
      features.weights.push_back(one.at("weight"));
  } catch (const nlohmann::json::exception&) {
    return absl::InvalidArgumentError("it is not a feature file");
  }
  if (features.weights.size() > kMaxFeatures) {
    return absl::InvalidArgumentError(
        fmt::format("{} features, at most {} are allowed", features.weights.size(), kMaxFeatures));
  }
  return features;
}

std::string FeatureFile(const std::string& id, Poison poison) {
  std::vector<std::string> features;
  for (size_t i = 0; i < kGoodFeatures; ++i) {
    const int weight = poison == Poison::kCrashing && i == kGoodFeatures / 2 ? 0 : int(1 + i % 9);
    features.push_back(poison == Poison::kUnparsable && i > kGoodFeatures / 2
                           ? "\x01\x02<html>502 bad gateway</html>"
                           : fmt::format(R"({{"name":"feature-{:04}","weight":{}}})", i, weight));
    if (poison == Poison::kDoubled) features.push_back(features.back());
  }
  return fmt::format(R"({}{}{}","features":[{}]}})", kFileStart,
                     poison == Poison::kNone ? "" : kPoisonMark, id, fmt::join(features, ",\n"));
}

std::string_view IdOrText(std::string_view file) {
  if (!file.starts_with(kFileStart)) return file;
  file.remove_prefix(kFileStart.size());
  return file.substr(0, file.find('"'));
}

bool IsPoisoned(std::string_view file) { return IdOrText(file).starts_with(kPoisonMark); }

std::string FeatureSchema() {
  return fmt::format(R"({{"mustExist": true, "type": "object", "required": ["id", "features"],
      "properties": {{"features": {{"type": "array", "maxItems": {}}}}}}})",
                     kMaxFeatures);
}

absl::Status CheckFeatures(const MirrorSnapshot& /*before*/, const MirrorSnapshot& after) {
  const std::optional<EntryView> file = after.Find(kFeatureKey);
  if (!file.has_value()) return absl::InvalidArgumentError("there is no feature file");
  return ParseFeatures(file->value).status();
}

}  // namespace holdfast::bench
