// The contents of the web UI's files in server/ui/page/. The build generates the definitions
// (page_bytes.cmake).
#pragma once

#include <string_view>

namespace holdfast::server {

extern const std::string_view kPageHtml;
extern const std::string_view kPageCss;
extern const std::string_view kPageScript;
extern const std::string_view kPageRolloutsScript;

}  // namespace holdfast::server
