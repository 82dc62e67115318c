apiVersion: v2
name: campanile
description: A highly available cron for teams
home: https://HOST/REPO
type: application
version: 0.6.0
appVersion: 0.6.0
