// An empty variable in a script must not make any option of any program swallow the next one.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "agent/command_line.h"
#include "base/command_line.h"
#include "bench/harness/options.h"
#include "ctl/command_line/command_line.h"
#include "server/config/flag_table.h"
#include "server/config/flags.h"

namespace holdfast {
namespace {

using Words = std::vector<std::string>;

// Returns the arguments that a program receives for `NAME "$UNSET"`, `NAME="$UNSET"`, `NAME $UNSET`
// and `NAME="$A,$B"`.
std::vector<Words> EmptySpellings(const std::string& name) {
  return {{name, ""}, {name + "="}, {name}, {name + "=,"}};
}

// Tries each option of `command` and of its subcommands with an empty value. Returns how many
// options it has tried.
int TryEachOption(CLI::App& app, CLI::App& command, const Words& path) {
  int tried = 0;
  for (const CLI::Option* const option : command.get_options()) {
    if (option->get_lnames().empty()) continue;
    for (const Words& spelling : EmptySpellings("--" + option->get_lnames().front())) {
      Words words = path;
      words.insert(words.end(), spelling.begin(), spelling.end());
      words.emplace_back("--help");
      app.clear();
      // The parser throws in both valid cases: --help takes effect, or the line is rejected.
      EXPECT_THROW(base::ParseCommandLine(app, words), CLI::ParseError)
          << testing::PrintToString(words);
      EXPECT_THAT(option->results(), testing::Not(testing::Contains("--help")))
          << testing::PrintToString(words);
    }
    ++tried;
  }
  for (CLI::App* const below : command.get_subcommands([](CLI::App*) { return true; })) {
    Words longer = path;
    if (!below->get_name().empty()) longer.push_back(below->get_name());
    tried += TryEachOption(app, *below, longer);
  }
  return tried;
}

TEST(EmptyValues, OfHoldfastctl) {
  CLI::App app;
  ctl::CommandLine line;
  ctl::DeclareCommandLine(app, line);
  EXPECT_GT(TryEachOption(app, app, {}), 200);
}

TEST(EmptyValues, OfTheAgent) {
  CLI::App app;
  agent::CommandLine line;
  agent::DeclareFlags(app, line);
  EXPECT_GT(TryEachOption(app, app, {}), 4);
}

TEST(EmptyValues, OfTheBench) {
  CLI::App app;
  bench::Options options;
  bench::Declare(app, options);
  EXPECT_GT(TryEachOption(app, app, {}), 100);
}

TEST(EmptyValues, OfTheServer) {
  Words names = {"--config-file", "--enable-pprof"};  // Only etcd has the second flag.
  for (const server::Flag& flag : server::Flags()) names.push_back("--" + std::string(flag.name));
  for (const std::string& name : names) {
    for (Words words : EmptySpellings(name)) {
      words.emplace_back("--root-password-file=/the/file");
      const auto line = server::ParseCommandLine(words, {});
      if (!line.ok()) continue;
      EXPECT_EQ(line->config.root_password_file, "/the/file") << testing::PrintToString(words);
    }
  }
}

TEST(EmptyValues, BothSpellingsMeanTheSameAndOtherValuesStayAsTheyAre) {
  CLI::App app;
  std::string note = "none";
  std::string key;
  bool yes = false;
  app.add_option("--note", note);
  app.add_flag("--yes", yes);
  app.add_option("KEY", key);
  const auto parse = [&](const Words& words) {
    app.clear();
    base::ParseCommandLine(app, words);
  };
  parse({"--note=", "--yes", "k"});
  EXPECT_EQ(note + key, "k");
  EXPECT_TRUE(yes);
  parse({"--note", "--no such option"});
  EXPECT_EQ(note, "--no such option");
  parse({"--note=--yes", "--", "--note="});
  EXPECT_EQ(note + " " + key, "--yes --note=");
  EXPECT_THROW(parse({"--note", "--yes"}), CLI::ValidationError);
  EXPECT_THROW(parse({"--yes="}), CLI::ValidationError) << "an empty variable is no yes";
}

}  // namespace
}  // namespace holdfast
