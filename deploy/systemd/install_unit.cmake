# Installs a systemd unit and its settings file. A unit contains absolute paths, and the prefix is
# known only at install time. With the prefix /usr the settings are in /etc, and with any other in
# PREFIX/etc. An existing settings file is kept.
function(holdfast_install_unit unit_name settings_name)
  set(here "${CMAKE_CURRENT_FUNCTION_LIST_DIR}")
  set(unit_file "${CMAKE_INSTALL_PREFIX}/lib/systemd/system/${unit_name}")
  set(etc "${CMAKE_INSTALL_PREFIX}/etc")
  if(CMAKE_INSTALL_PREFIX STREQUAL "/usr")
    set(etc "/etc")
  endif()
  set(settings "${etc}/holdfast/${settings_name}")

  file(READ "${here}/${unit_name}" unit)
  string(REPLACE "/usr/bin/" "${CMAKE_INSTALL_PREFIX}/bin/" unit "${unit}")
  string(REPLACE "/etc/holdfast/" "${etc}/holdfast/" unit "${unit}")
  message(STATUS "Installing: $ENV{DESTDIR}${unit_file}")
  file(WRITE "$ENV{DESTDIR}${unit_file}" "${unit}")
  if(NOT EXISTS "$ENV{DESTDIR}${settings}")
    file(INSTALL "${here}/${settings_name}" DESTINATION "${etc}/holdfast")
  endif()
endfunction()
