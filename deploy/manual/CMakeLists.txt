# Generates the man pages and the bash completions from the same declarations as --help.
include(GNUInstallDirs)  # Its variables are visible only in the directory that includes it.

add_library(holdfast_manual STATIC bash_completion.cc declared.cc man_page.cc)
target_link_libraries(holdfast_manual PUBLIC holdfast_base CLI11::CLI11)

add_executable(holdfast-manual main.cc)
target_link_libraries(holdfast-manual PRIVATE
  holdfast_manual holdfast_agent_flags holdfast_bench_lib holdfast_ctl holdfast_server_config)

set(manual ${CMAKE_BINARY_DIR}/manual)
set(files "")
foreach(item holdfastd:8:holdfast_server holdfast-agent:8:holdfast_agent holdfastctl:1:holdfastctl
             holdfast-bench:1:holdfast_bench)
  string(REPLACE ":" ";" item ${item})
  list(GET item 0 program)
  list(GET item 1 section)
  list(GET item 2 component)
  list(APPEND files ${manual}/man/${program}.${section} ${manual}/completions/${program})
  install(FILES ${manual}/man/${program}.${section}
    DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section} COMPONENT ${component})
  install(FILES ${manual}/completions/${program}
    DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT ${component})
endforeach()
add_custom_command(OUTPUT ${files}
  COMMAND holdfast-manual ${manual} DEPENDS holdfast-manual VERBATIM)
add_custom_target(manual ALL DEPENDS ${files})
