// Argument and error handling for the C and C++ examples.
#pragma once

#include <ottla.h>
#include <stdio.h>
#include <stdlib.h>

// The client retries transient errors by itself, so the examples exit on any error.
static inline void check(OttlaError *error) {
    if (!error) return;
    fprintf(stderr, "%s\n", ottla_error_message(error));
    ottla_error_free(error);
    exit(1);
}

static inline const char *servers(int argc, char **argv) {
    if (argc == 2) return argv[1];
    fprintf(stderr, "usage: %s HOST:PORT\n", argv[0]);
    exit(2);
}
