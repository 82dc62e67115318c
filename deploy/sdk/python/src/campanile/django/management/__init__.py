"""Django finds the commands of an app in this package."""
