// `holdfast-manual DIR` writes the man pages and the bash completions of the four programs to
// DIR/man and DIR/completions. The build runs it.
#include <filesystem>
#include <fstream>
#include <iostream>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "agent/command_line.h"
#include "base/version.h"
#include "bench/harness/options.h"
#include "ctl/command_line/command_line.h"
#include "deploy/manual/bash_completion.h"
#include "deploy/manual/man_page.h"
#include "server/config/flag_table.h"
#include "server/config/flags.h"

namespace holdfast::manual {
namespace {

OptionWords WordsOfServer() {
  OptionWords words;
  for (const server::Flag& flag : server::Flags()) {
    if (flag.choices == nullptr) continue;
    for (const std::string_view word : flag.choices()) {
      words["--" + std::string(flag.name)].emplace_back(word);
    }
  }
  return words;
}

void Write(const std::filesystem::path& path, const std::string& text) {
  std::filesystem::create_directories(path.parent_path());
  std::ofstream file(path, std::ios::binary);
  file << text;
  file.close();
  if (!file) throw std::runtime_error(path.string() + " cannot be written");
}

void WritePageAndCompletion(const std::filesystem::path& dir, const CLI::App& app, ManPageInfo info,
                            const OptionWords& words) {
  info.version = base::Version();
  Write(dir / "man" / fmt::format("{}.{}", app.get_name(), info.section), ManPage(app, info));
  Write(dir / "completions" / app.get_name(), BashCompletion(app, words));
}

void WriteAll(const std::filesystem::path& dir) {
  CLI::App holdfastd;
  server::Declare(holdfastd);
  WritePageAndCompletion(
      dir, holdfastd,
      {.section = 8,
       .version = "",
       .files = {{"/etc/holdfast/holdfastd.toml",
                  "Configuration file of the systemd service (--config-file)"},
                 {"/var/lib/holdfast/data", "Data directory of the systemd service (--data-dir)"}},
       .see_also = {"holdfast-agent(8)", "holdfastctl(1)", "holdfast-bench(1)"}},
      WordsOfServer());

  CLI::App holdfast_agent;
  agent::CommandLine agent_line;
  agent::DeclareFlags(holdfast_agent, agent_line);
  WritePageAndCompletion(
      dir, holdfast_agent,
      {.section = 8,
       .version = "",
       .files =
           {{"/etc/holdfast/agent.json", "Configuration file (--config)"},
            {"/run/holdfast-agent/agent.sock",
             "Socket of the systemd service, accessible to root and the group holdfast-readers"},
            {"/var/lib/holdfast-agent/copies", "Disk cache of the systemd service"}},
       .see_also = {"holdfastd(8)", "holdfastctl(1)"}},
      {});

  CLI::App holdfastctl;
  ctl::CommandLine line;
  ctl::DeclareCommandLine(holdfastctl, line);
  WritePageAndCompletion(
      dir, holdfastctl,
      {.section = 1, .version = "", .files = {}, .see_also = {"holdfastd(8)", "holdfast-bench(1)"}},
      {});

  CLI::App holdfast_bench;
  bench::Options options;
  bench::Declare(holdfast_bench, options);
  WritePageAndCompletion(
      dir, holdfast_bench,
      {.section = 1, .version = "", .files = {}, .see_also = {"holdfastd(8)", "holdfastctl(1)"}},
      {});
}

}  // namespace
}  // namespace holdfast::manual

int main(int argc, char** argv) {
  if (argc != 2) {
    std::cerr << "usage: holdfast-manual DIR\n";
    return 2;
  }
  try {
    holdfast::manual::WriteAll(argv[1]);
  } catch (const std::exception& error) {
    std::cerr << "holdfast-manual: " << error.what() << "\n";
    return 1;
  }
  return 0;
}
