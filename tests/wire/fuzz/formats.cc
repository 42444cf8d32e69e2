#include "tests/wire/fuzz/formats.h"

#include <string>

#include "base/check.h"
#include "base/user_text.h"
#include "ctl/files/env_file.h"
#include "ctl/files/properties_file.h"
#include "workers_kv/form.h"
#include "workers_kv/json.h"

namespace holdfast {
namespace {

// Checks that whatever was read is read the same after an export.
template <class Parse, class Line>
void CheckRoundTrip(std::string_view input, Parse parse, Line line) {
  if (!base::IsUtf8(input)) return;
  const absl::StatusOr<ctl::FileValues> values = parse(input);
  if (!values.ok()) return;
  std::string exported;
  for (const auto& [name, value] : *values) exported += line(name, value);
  CHECK(parse(exported) == values);
}

}  // namespace

void FuzzEnvFile(std::string_view input) { CheckRoundTrip(input, ctl::ParseEnvFile, ctl::EnvLine); }

void FuzzProperties(std::string_view input) {
  CheckRoundTrip(
      input, [](std::string_view text) { return ctl::ParsePropertiesFile(text, 1); },
      ctl::PropertiesLine);
}

// The first line of the input is the content type.
void FuzzForm(std::string_view input) {
  const std::string_view type = input.substr(0, input.find('\n'));
  workers_kv::Pair pair;
  if (!workers_kv::IsForm(type) ||
      !workers_kv::ParseForm(type, input.substr(input.find('\n') + 1), &pair).ok())
    return;
  CHECK(input.find(pair.value) != std::string_view::npos);
}

void FuzzJson(std::string_view input) {
  CHECK(workers_kv::IsJson(workers_kv::AsAscii(workers_kv::MetadataAsJson(input))));
  const auto json = workers_kv::ParseJson(input, SIZE_MAX);
  if (json.ok()) CHECK(workers_kv::ParseJson(workers_kv::DumpExactly(*json), SIZE_MAX) == json);
}

}  // namespace holdfast
