foreach(folder changes concurrency http kv lease maintenance mirror peers start ui watch)
  add_subdirectory(${folder})
endforeach()
