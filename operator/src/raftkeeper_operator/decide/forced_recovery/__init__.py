"""Rules that start a new ensemble from one survivor, when an administrator requests it."""
