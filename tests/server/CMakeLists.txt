foreach(folder changes concurrency doctor http kv lease maintenance mirror peers rollouts schema start watch)
  add_subdirectory(${folder})
endforeach()
