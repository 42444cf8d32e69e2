#include "server/ui/page_files.h"

#include <algorithm>
#include <span>
#include <string>
#include <string_view>

#include "server/ui/page_bytes.h"

namespace holdfast::server {

namespace {

constexpr int kHttpMovedPermanently = 301;
constexpr int kNotAllowed = 405;
constexpr char kHome[] = "/ui/";
constexpr std::string_view kHomeWithoutSlash = "/ui";

const PageFile* FindPageFile(std::string_view path) {
  if (!path.starts_with(kHome)) return nullptr;
  const std::string_view name = path == kHome ? "index.html" : path.substr(path.find('/', 1) + 1);
  const std::span<const PageFile> files = PageFiles();
  const auto file = std::ranges::find(files, name, &PageFile::name);
  return file == files.end() ? nullptr : &*file;
}

const char* ContentTypeOf(const PageFile& file) {
  if (file.name.ends_with(".js")) return "text/javascript; charset=utf-8";
  return file.name.ends_with(".css") ? "text/css; charset=utf-8" : "text/html; charset=utf-8";
}

// The UI loads nothing from other origins, and cannot be embedded in a frame (Page U3).
constexpr char kContentPolicy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

HttpHeaders HeadersOfFiles() {
  return {{"Content-Security-Policy", kContentPolicy},
          {"X-Frame-Options", "DENY"},
          // With no-referrer, a browser may send `Origin: null`, which the member rejects (TLS T8).
          {"Referrer-Policy", "same-origin"},
          // The files are small, and a cached one could be mixed with files of a newer release.
          {"Cache-Control", "no-store"}};
}

}  // namespace

std::optional<HttpResponse> ServeWebUiFile(const HttpRequest& request) {
  const PageFile* const file = FindPageFile(request.path);
  const bool is_file = file != nullptr;
  if (!is_file && request.path != kHomeWithoutSlash) return std::nullopt;
  if (request.method != "GET" && request.method != "HEAD") {
    HttpResponse refusal = PlainError(kNotAllowed, "Method Not Allowed");
    refusal.headers.emplace_back("Allow", "GET, HEAD");
    return refusal;
  }
  // Redirects to the path with a slash, because the HTML refers to its files by relative URLs.
  if (!is_file) {
    HttpResponse redirect = PlainError(kHttpMovedPermanently, kHome);
    redirect.headers.emplace_back("Location", kHome);
    return redirect;
  }
  return HttpResponse{.content_type = ContentTypeOf(*file),
                      .body = std::string(file->bytes),
                      .headers = HeadersOfFiles()};
}

}  // namespace holdfast::server
