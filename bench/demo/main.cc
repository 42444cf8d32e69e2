// holdfast-demo: a real cluster, real configuration, members killed, every answer with its age.
#include <cstdio>
#include <filesystem>
#include <iostream>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/standard_output.h"
#include "bench/demo/demo.h"

namespace {

int Run(int argc, char** argv) {
  using holdfast::bench::Demo;
  holdfast::bench::DemoOptions options{
      holdfast::bench::BinaryBesideOwn("holdfastd"),
      holdfast::bench::BinaryBesideOwn("holdfast_example_config_service"), ""};
  CLI::App app(
      "Loads real configuration into three members, kills them in turn, and prints the results.");
  app.add_option("--holdfastd", options.holdfastd, "the server binary");
  app.add_option("--service", options.service, "the example service");
  app.add_option("--data-dir-root", options.root, "parent of the members' data directories");
  app.add_flag("--checks", options.prints_checks, "print every check, not only those that fail");
  CLI11_PARSE(app, argc, argv);

  std::cout << "A cluster on this machine loses its members one by one:\n" << std::flush;
  Demo demo(options);
  const struct {
    const char* name;
    absl::Status (Demo::*run)();
  } steps[] = {
      {"start", &Demo::Start},
      {"load", &Demo::Load},
      {"compare", &Demo::Compare},
      {"kill the leader", &Demo::KillLeader},
      {"kill a second member", &Demo::KillSecond},
      {"restart the survivor", &Demo::RestartSurvivor},
      {"restart all members", &Demo::BringAllBack},
  };
  for (const auto& step : steps) {
    const absl::Status done = (demo.*step.run)();
    if (!done.ok()) {
      fmt::print(stderr, "\nthe demo stopped at '{}': {}\n", step.name, done.ToString());
      return 1;
    }
  }
  std::cout << (demo.ok() ? fmt::format("All {} checks passed.\n", demo.rows().size())
                          : "A check failed: see FAIL above.\n");
  return demo.ok() ? 0 : 1;
}

}  // namespace

int main(int argc, char** argv) {
  holdfast::base::StandardOutput output("holdfast-demo");
  const int code = Run(argc, argv);
  return output.Finish() || code != 0 ? code : 1;
}
