"""Rules that adopt, expand, retire and delete volume claims."""
