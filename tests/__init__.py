"""All tests and their helpers. The folders mirror pyetcd's packages; tests/README.md names the others."""
