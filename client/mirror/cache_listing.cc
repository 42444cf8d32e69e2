#include "client/mirror/cache_listing.h"

#include <map>
#include <optional>
#include <utility>

#include "client/core/quarantine.h"
#include "client/disk/cache_reader.h"

namespace holdfast::internal {
namespace {

// `fallback` receives the step to list next, if there is one.
GenerationListing ListingOf(const std::string& dir, const GenerationName& name, uint32_t last_step,
                            uint64_t end_number, CacheReader& reader, const Quarantine& quarantine,
                            std::optional<uint32_t>* fallback) {
  GenerationListing listing{.file = dir + "/" + FileNameOf(name),
                            .name = name,
                            .generation = name.number,
                            .good = name.good};
  auto data = ReadCachedData(dir, name, last_step, end_number);
  listing.health = data.status();
  if (!data.ok()) {
    const auto header = ReadGenerationHeader(listing.file);
    if (!header.ok()) return listing;
    data.emplace().content.header = *header;
    data->state = StateOf(data->content);
    data->state.is_good = name.good;
  } else if (CacheStem(data->content.header.prefix) != name.stem) {
    listing.health = absl::FailedPreconditionError("its file name belongs to another prefix");
  } else if (data->content.header.number != name.number) {
    listing.health = absl::DataLossError("its file name has the wrong number");
  } else if (last_step == kAllSteps) {
    const uint32_t good = data->newest_good;
    listing.health = data->health;
    if (good != data->steps && (good != 0 || name.good) && !data->state.may_revoke)
      *fallback = good;
    if (!listing.health.ok()) *fallback = data->steps;
  }
  listing.prefix = data->content.header.prefix;
  listing.written = data->state.claim.wall.now;
  listing.step = data->steps;
  listing.records = data->content.records;
  listing.bytes = data->content.bytes;
  const Loaded loaded = reader.Describe(*std::move(data), name);
  listing.info = loaded.info;
  listing.good = loaded.good;
  if (listing.health.ok()) listing.crashes = quarantine.CrashesOn(loaded, {});
  return listing;
}

}  // namespace

absl::StatusOr<std::vector<GenerationListing>> ListGenerations(const std::string& dir,
                                                               const Surroundings& surroundings) {
  const auto files = ListCacheFiles(dir, "");
  if (!files.ok()) return files.status();
  std::map<std::string, std::vector<GenerationName>> by_stem;
  for (const GenerationName& name : files->generations) by_stem[name.stem].push_back(name);
  const Policy with_probation = Policy::FailStatic();
  std::vector<GenerationListing> all;
  for (const auto& [stem, names] : by_stem) {
    std::vector<DeadTrial> crashes = ReadDeadTrials(dir, stem, /*tidy=*/false);
    // The service's policy is unknown, so every crash counts as if it had just happened.
    for (DeadTrial& crash : crashes) crash.noted_at = crash.found_at = std::nullopt;
    Quarantine quarantine(&with_probation);
    quarantine.AddCrashes(crashes, surroundings.wall().now, {});
    CacheReader reader(dir, names, surroundings, base::kDefaultMaxClockSlow);
    uint64_t end_number = kAllLogs;
    for (const GenerationName& name : names) {
      const uint64_t end = std::exchange(end_number, name.number);
      for (std::optional<uint32_t> next = kAllSteps; next.has_value();) {
        const uint32_t step = *std::exchange(next, std::nullopt);
        GenerationListing listing = ListingOf(dir, name, step, end, reader, quarantine, &next);
        if (!absl::IsNotFound(listing.health)) all.push_back(std::move(listing));
      }
    }
  }
  return all;
}

absl::StatusOr<Loaded> ReadGeneration(const GenerationListing& listing,
                                      const Surroundings& surroundings) {
  auto data = ReadCachedData(base::DirectoryOf(listing.file), listing.name, listing.step);
  if (!data.ok()) return data.status();
  CacheReader reader("", {}, surroundings, base::kDefaultMaxClockSlow);
  return reader.Describe(*std::move(data), listing.name);
}

}  // namespace holdfast::internal
