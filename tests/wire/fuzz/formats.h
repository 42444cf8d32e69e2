// Fuzz targets for the parsers of configuration files and of Workers KV's request bodies.
#pragma once

#include <string_view>

namespace holdfast {

void FuzzEnvFile(std::string_view input);
void FuzzProperties(std::string_view input);
void FuzzForm(std::string_view input);
void FuzzJson(std::string_view input);

}  // namespace holdfast
