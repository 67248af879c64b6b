"""What the tests of several folders share. A helper for one folder lies in that folder."""
