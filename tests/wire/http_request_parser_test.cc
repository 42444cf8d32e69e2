// The HTTP/1.1 parser must give the same result with every release of Boost.Beast, however the
// input is split into pieces.
#include "wire/http/http_request_parser.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>

namespace holdfast::server {
namespace {

constexpr HttpRequestParser::Limits kParserLimits = {.max_head_bytes = 200, .max_headers = 4};

// Describes the requests in `input` as "METHOD target name=value [body]", up to the first error.
std::string ParseInPieces(std::string_view input, size_t piece) {
  using Event = HttpRequestParser::Event;
  HttpRequestParser parser(kParserLimits);
  std::string seen;
  for (size_t at = 0; at < input.size(); at += piece) {
    parser.Add(input.substr(at, piece));
    for (Event event = parser.Next(); event != Event::kNeedMore; event = parser.Next()) {
      if (event == Event::kError) return seen + std::to_string(parser.error_response().status);
      if (event == Event::kBody) seen += parser.body();
      if (event == Event::kEnd) seen += "]";
      if (event != Event::kHead) continue;
      const HttpRequestParser::Head head = parser.TakeHead();
      seen += fmt::format("{} {} ", head.method, head.target);
      for (const auto& [name, value] : head.headers) seen += fmt::format("{}={} ", name, value);
      seen += head.keep_alive ? "[" : "last [";
    }
  }
  return seen;
}

void ExpectParsedAs(const std::string& input, const std::string& expected) {
  for (size_t piece = 1; piece <= input.size(); ++piece) {
    ASSERT_EQ(ParseInPieces(input, piece), expected) << input << " in pieces of " << piece;
  }
}

void ExpectParseEndsWith(const std::string& input, std::string_view end) {
  for (size_t piece = 1; piece <= input.size(); ++piece) {
    const std::string seen = ParseInPieces(input, piece);
    ASSERT_TRUE(seen.ends_with(end)) << seen << " from " << input << " in pieces of " << piece;
  }
}

std::string ChunkedPost(std::string_view body) {
  return fmt::format("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{}", body);
}

TEST(HttpRequestParser, SeparatesPipelinedRequests) {
  ExpectParsedAs(
      "POST /a HTTP/1.1\r\nContent-Length: 2\r\n\r\nhi"
      "GET /b HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n"
      "GET /c HTTP/1.1\r\nconnection: close\r\n\r\n",
      "POST /a Content-Length=2 [hi]GET /b Connection=Keep-Alive []"
      "GET /c connection=close last []");
}

TEST(HttpRequestParser, AcceptsWhatPeopleTypeIntoATerminal) {
  ExpectParsedAs("\n\r\nGET /ä HTTP/1.0\nA:\t b \r\nB:\n\n", "GET /ä A=b B= last []");
  ExpectParsedAs("POST / HTTP/1.1\nContent-Length: 3\n\na\n\n", "POST / Content-Length=3 [a\n\n]");
}

TEST(HttpRequestParser, IgnoresAnUpgradeHeader) {
  ExpectParseEndsWith(
      "POST / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\nx",
      "[x]");
}

TEST(HttpRequestParser, JoinsChunksAndDropsTrailers) {
  const std::string head = "POST / Transfer-Encoding=chunked ";
  ExpectParsedAs(ChunkedPost("0\r\n\r\n") + ChunkedPost("0\r\n\r\n"), head + "[]" + head + "[]");
  ExpectParsedAs(
      ChunkedPost("2;a=b\r\nhi\r\nA\r\n0123456789\r\n0\r\nA: 1\r\nB: 2\r\nC: 3\r\nD: 4\r\n\r\n") +
          "GET / HTTP/1.1\r\n\r\n",
      head + "[hi0123456789]GET / []");
}

TEST(HttpRequestParser, RejectsABodyWhoseEndIsAmbiguous) {
  for (const std::string_view headers :
       {"Content-Length: 1\r\nContent-Length: 2", "Content-Length: -1", "Content-Length: 0x1",
        "Content-Length: 99999999999999999999", "Content-Length : 1", "Transfer-Encoding: gzip",
        "Transfer-Encoding: chunked, gzip", "Transfer-Encoding: gzip\r\nContent-Length: 1",
        "Transfer-Encoding: chunked\r\nContent-Length: 1",
        "Content-Length: 1\r\nTransfer-Encoding: chunked", "A: b\rContent-Length: 1"}) {
    ExpectParsedAs(fmt::format("POST / HTTP/1.1\r\n{}\r\n\r\n0\r\n\r\n", headers), "400");
  }
  for (const std::string_view body :
       {"x\r\n", "-1\r\n", "1\r\nabc\r\n0\r\n\r\n", "1\na\n0\n\n\r\n", "10000000000000000\r\n"}) {
    ExpectParseEndsWith(ChunkedPost(body), "400");
  }
}

TEST(HttpRequestParser, RejectsAnotherProtocolAtItsFirstByte) { ExpectParsedAs("\x16", "400"); }

TEST(HttpRequestParser, LimitsEverythingThatItBuffers) {
  const std::string endless(2 * kParserLimits.max_head_bytes, 'a');
  ExpectParsedAs("GET /" + endless, "431");
  ExpectParsedAs("GET / HTTP/1.1\r\nA: " + endless, "431");
  ExpectParsedAs(std::string(endless.size(), '\n'), "431");
  ExpectParsedAs("GET / HTTP/1.1\r\nA:\r\nB:\r\nC:\r\nD:\r\nE:\r\n\r\n", "431");
  ExpectParseEndsWith(ChunkedPost("1;" + endless), "431");
  ExpectParseEndsWith(ChunkedPost("0\r\nA: " + endless), "431");
}

}  // namespace
}  // namespace holdfast::server
