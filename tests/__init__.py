"""All tests and their helpers. The folders mirror pyetcd's packages; docs/testing.md names the others."""
