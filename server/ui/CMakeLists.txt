# The operators' page: its files, and the overview of the cluster that it shows.
set(page_bytes ${CMAKE_CURRENT_BINARY_DIR}/page_bytes.cc)
add_custom_command(
  OUTPUT ${page_bytes}
  COMMAND ${CMAKE_COMMAND} -DPAGE=${CMAKE_CURRENT_SOURCE_DIR}/page -DOUTPUT=${page_bytes}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/page_bytes.cmake
  DEPENDS page_bytes.cmake page/index.html page/ui.css page/ui.js
  VERBATIM)
add_library(holdfast_server_page STATIC page_files.cc ${page_bytes})
target_link_libraries(holdfast_server_page PUBLIC holdfast_wire)

add_library(holdfast_server_ui STATIC client_census.cc overview_service.cc shared_rounds.cc)
target_link_libraries(holdfast_server_ui
  PUBLIC holdfast_server_config holdfast_server_peers holdfast_server_request)
