#include "client/status/cache_listing.h"

#include <map>
#include <utility>

#include "client/disk/cache_reader.h"
#include "client/mirror/quarantine.h"

namespace holdfast::internal {
namespace {

GenerationListing ListingOf(const std::string& dir, const GenerationName& name,
                            const CacheReader& reader, const Quarantine& quarantine) {
  GenerationListing listing{
      .file = dir + "/" + FileNameOf(name), .generation = name.number, .good = name.good};
  auto content = ReadGenerationContent(listing.file, /*with_entries=*/true);
  listing.health = content.status();
  if (!content.ok()) {
    const auto header = ReadGenerationHeader(listing.file);
    if (!header.ok()) return listing;
    content.emplace().header = *header;
  } else if (CacheStem(content->header.prefix) != name.stem) {
    listing.health = absl::FailedPreconditionError("its file name belongs to another prefix");
  } else if (content->header.number != name.number) {
    listing.health = absl::DataLossError("its file name has the wrong number");
  }
  listing.prefix = content->header.prefix;
  listing.written = content->header.claim.wall.now;
  listing.records = content->records;
  listing.bytes = content->bytes;
  const Loaded loaded = reader.Describe(*std::move(content), name.good);
  listing.info = loaded.info;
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
  // The service's policy is unknown, so every crash counts.
  const Policy strictest = Policy::FailStatic().QuarantineAtOnce();
  std::vector<GenerationListing> all;
  for (const auto& [stem, names] : by_stem) {
    std::vector<DeadTrial> crashes = ReadDeadTrials(dir, stem, /*tidy=*/false);
    for (DeadTrial& crash : crashes) crash.trial.decision = 0;
    Quarantine quarantine(&strictest);
    quarantine.AddCrashes(crashes, surroundings.wall().now, {});
    const CacheReader reader(dir, names, surroundings, base::kDefaultMaxClockSlow);
    for (const GenerationName& name : names) {
      GenerationListing listing = ListingOf(dir, name, reader, quarantine);
      if (!absl::IsNotFound(listing.health)) all.push_back(std::move(listing));
    }
  }
  return all;
}

absl::StatusOr<Loaded> ReadGeneration(const std::string& file, const Surroundings& surroundings) {
  auto content = ReadGenerationContent(file, /*with_entries=*/true);
  if (!content.ok()) return content.status();
  Journal journal(base::DirectoryOf(file), CacheStem(content->header.prefix));
  const CacheReader reader("", {}, surroundings, base::kDefaultMaxClockSlow);
  Loaded loaded = reader.Describe(*std::move(content), file.ends_with(".good"));
  if (absl::Status status = ApplyJournal(journal, &loaded); !status.ok()) return status;
  return loaded;
}

}  // namespace holdfast::internal
