// The web UI's files in server/ui/page/. The build generates the definition (page_bytes.cmake).
#pragma once

#include <span>
#include <string_view>

namespace holdfast::server {

struct PageFile {
  std::string_view name;
  std::string_view bytes;
};
std::span<const PageFile> PageFiles();

}  // namespace holdfast::server
