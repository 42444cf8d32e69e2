#include "client/status/cache_listing.h"

#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "client/disk/cache_reader.h"
#include "client/mirror/quarantine.h"

namespace holdfast::internal {
namespace {

// `fallback` receives the step to list next, if there is one.
GenerationListing ListingOf(const std::string& dir, const GenerationName& name, uint32_t last_step,
                            CacheReader& reader, const Quarantine& quarantine,
                            std::optional<uint32_t>* fallback) {
  GenerationListing listing{
      .file = dir + "/" + FileNameOf(name), .generation = name.number, .good = name.good};
  auto data = ReadCachedData(listing.file, last_step);
  listing.health = data.status();
  if (!data.ok()) {
    const auto header = ReadGenerationHeader(listing.file);
    if (!header.ok()) return listing;
    data.emplace().content.header = *header;
    data->log = std::make_unique<ChangeLog>(listing.file, data->content);
  } else if (CacheStem(data->content.header.prefix) != name.stem) {
    listing.health = absl::FailedPreconditionError("its file name belongs to another prefix");
  } else if (data->content.header.number != name.number) {
    listing.health = absl::DataLossError("its file name has the wrong number");
  } else if (last_step == ChangeLog::kAllSteps) {
    const uint32_t step = data->log->newest().id.step;
    const uint32_t good = data->log->newest_good();
    listing.health = data->log->health();
    if (good != step && (good != 0 || name.good)) *fallback = good;
    if (!listing.health.ok()) *fallback = step;
  }
  listing.prefix = data->content.header.prefix;
  listing.written = data->log->newest().claim.wall.now;
  listing.records = data->content.records;
  listing.bytes = data->content.bytes;
  const Loaded loaded = reader.Describe(*std::move(data), name.good);
  listing.info = loaded.info;
  listing.step = loaded.step;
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
    for (DeadTrial& crash : crashes) {
      crash.trial.decision = 0;
      crash.noted_at = crash.found_at = std::nullopt;
    }
    Quarantine quarantine(&with_probation);
    quarantine.AddCrashes(crashes, surroundings.wall().now, {});
    CacheReader reader(dir, names, surroundings, base::kDefaultMaxClockSlow);
    for (const GenerationName& name : names) {
      for (std::optional<uint32_t> next = ChangeLog::kAllSteps; next.has_value();) {
        const uint32_t step = *std::exchange(next, std::nullopt);
        GenerationListing listing = ListingOf(dir, name, step, reader, quarantine, &next);
        if (!absl::IsNotFound(listing.health)) all.push_back(std::move(listing));
      }
    }
  }
  return all;
}

absl::StatusOr<Loaded> ReadGeneration(const std::string& file, const Surroundings& surroundings,
                                      uint32_t last_step) {
  auto data = ReadCachedData(file, last_step);
  if (!data.ok()) return data.status();
  Journal journal(base::DirectoryOf(file), CacheStem(data->content.header.prefix));
  CacheReader reader("", {}, surroundings, base::kDefaultMaxClockSlow);
  Loaded loaded = reader.Describe(*std::move(data), file.ends_with(".good"));
  if (absl::Status status = ApplyJournal(journal, &loaded); !status.ok()) return status;
  return loaded;
}

}  // namespace holdfast::internal
